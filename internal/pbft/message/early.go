package message

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// An early Read names a horizon, and does not wait for the slots after it (docs/internals/protocol/reads.md).
//
// The horizon travels as one more operation, which follows the others and precedes a ReadPoint. A node of v0.8 takes
// that operation for a put of the key-value store. It refuses it without running it, and audits it only if it denies
// the whole Read. It answers the others after its read barrier. So a client need not know which release it asks.

const (
	// horizonPrefix is a put up to its value, which is the slot. One byte of flags follows that.
	horizonPrefix = "\x01" + "\x00\x00\x00\x0f" + "\xffread horizon 1" + "\x00\x00\x00\x08"

	// HorizonBytes is the size of the operation that carries a horizon. It counts towards MaxIndexedBytes.
	HorizonBytes = len(horizonPrefix) + 8 + 1
)

// Barrier returns the slot that the read waits for at a replica with the given read barrier. It is never
// a later one, so a horizon that nobody reaches holds nothing back.
func (q *Read) Barrier(barrier Seq) Seq {
	if q.Early {
		return min(barrier, q.Horizon)
	}
	return barrier
}

func isPoint(op []byte) bool { return bytes.HasPrefix(op, []byte(readPointPrefix)) }

// beforePoint counts the operations, without a ReadPoint at their end.
func (q *Read) beforePoint() int {
	if n := len(q.Ops); n > 0 && isPoint(q.Ops[n-1]) {
		return n - 1
	}
	return len(q.Ops)
}

// opsWithHorizon returns the operations as they travel.
func (q *Read) opsWithHorizon() [][]byte {
	if !q.Early {
		return q.Ops
	}
	w := wire.Writer{B: append(make([]byte, 0, HorizonBytes), horizonPrefix...)}
	w.U64(uint64(q.Horizon))
	w.U8(0)
	return slices.Insert(slices.Clip(q.Ops), q.beforePoint(), w.B)
}

// cutHorizon undoes opsWithHorizon. A horizon in any other place or form stays an operation.
func (q *Read) cutHorizon() {
	at := q.beforePoint() - 1
	if at < 1 || isPoint(q.Ops[at-1]) || !bytes.HasPrefix(q.Ops[at], []byte(horizonPrefix)) {
		return
	}
	r := wire.NewReader(q.Ops[at][len(horizonPrefix):])
	if slot, flags := Seq(r.U64()), r.U8(); flags == 0 && r.Done() == nil {
		q.Ops, q.Early, q.Horizon = slices.Delete(q.Ops, at, at+1), true, slot
	}
}

// earlyMark is the digest of the item that answers a horizon. No result has it.
var earlyMark = wire.Digest{'e', 'a', 'r', 'l', 'y'}

// MarkEarly appends the item which says that the answer has waited only for the Read's horizon. It precedes
// AnswerPoint.
func (a *ReadAnswer) MarkEarly() {
	a.Items = append(a.Items, ReadItem{Kind: ReadRetry, Digest: earlyMark})
}

// IsEarly reports whether the answer has the mark of MarkEarly. Its slot may then be older than acknowledged writes.
func (a *ReadAnswer) IsEarly() bool {
	return slices.ContainsFunc(a.Items, func(x ReadItem) bool { return x.Digest == earlyMark })
}
