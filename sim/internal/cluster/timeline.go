package cluster

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/readindex"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// timeline is a keyspace's reference copy after each slot. It is read with plain reads, so it uses
// no view, no read index and no remembered count.
type timeline struct {
	k      *keyspace
	states []pastState // oldest first; bounded by the run
}

// pastState is a reference copy after one slot.
type pastState struct {
	in      *ledger
	slot    message.Seq
	rows    referenceRows
	missing missingWrites // when the slot was executed
}

// missingWrites have taken effect for clients, although a keyspace has not applied them yet.
type missingWrites struct {
	keys    [][]byte // of transactions that were acknowledged, or applied in another keyspace
	restore bool     // group 0 has decided to replace the keyspace
}

func (m missingWrites) affect(keys kv.Interval) bool {
	return m.restore || slices.ContainsFunc(m.keys, keys.Contains)
}

// record adds the state after a group's newest slot.
func (t *timeline) record(l *ledger) {
	rows := t.k.rows
	rows.Commit(0)
	rows.MemRows = rows.Crash(func(n int) int { return n - 1 }) // a copy of that commit
	t.states = append(t.states, pastState{l, message.Seq(len(l.slots)), rows, t.missing()})
}

func (t *timeline) last() int { return len(t.states) - 1 }

// missing returns what the reference lacks now.
func (t *timeline) missing() (m missingWrites) {
	truth := &t.k.w.truth
	if truth.commits == nil {
		return m
	}
	m.restore = truth.restore != nil && slices.Contains(truth.restore.old, t.k)
	for _, p := range truth.commits.lockedIn(t.k) {
		if p.tx.ended == 0 && !slices.ContainsFunc(p.tx.parts, func(other *part) bool { return other.applied }) {
			continue
		}
		m.keys = append(m.keys, p.writtenKeys()...)
	}
	return m
}

// writtenKeys returns those that the part of a committed transaction puts.
func (p *part) writtenKeys() (keys [][]byte) {
	for _, op := range p.ops(p.tx.possible == committedThen) {
		if put, ok := op.(kv.Put); ok {
			keys = append(keys, put.Key)
		}
	}
	return keys
}

// find returns the index of the state after a slot, or -1 if the timeline has none.
func (t *timeline) find(group uint64, slot message.Seq) int {
	for i, s := range slices.Backward(t.states) {
		if s.in.id == group && s.slot == slot {
			return i
		}
	}
	return -1
}

func (t *timeline) revision(state int) uint64 { return kv.Machine{}.Version(t.states[state].rows) }

func (t *timeline) read(state int, o *operation) []byte {
	reference := t.states[state].rows
	var rows machine.Rows = reference
	op, _ := kv.DecodeOp(o.bytes)
	if part, ok := op.(kv.Range); ok && part.Part && part.Descending {
		rows = emptyScope{reference}
	}
	result, _, _ := kv.Machine{}.Read(rows, machine.Call{Keyspace: t.k.name, Principal: o.by, Op: o.bytes, Protocol: reference.version})
	return result
}

// emptyScope makes a read an indexed one that knows nothing. A descending Part needs that, because a plain
// read pays for each value from the allowance of an operation, and so ends it after about 1,600 keys.
type emptyScope struct{ referenceRows }

func (emptyScope) ReadScope() *readindex.Scope {
	return &readindex.Scope{Spent: func() bool { return false }}
}

// outlineDigest returns the digest that a client computes for a page with row digests, or zero for any other
// result. It finds the rows of the long values by their layout (kv/rows.go), and hashes the result's own bytes.
func (t *timeline) outlineDigest(state int, result []byte) wire.Digest {
	const changeTag, longValue, firstPair, pairBytes = 3, 513, 12, 40
	decoded, _ := kv.DecodeResult(result)
	reply, _ := decoded.Reply.(kv.RangeReply)
	var page rowdigest.Page
	offset := firstPair
	for _, pair := range reply.KVs {
		if len(pair.Value) >= longValue {
			var head rowdigest.Head
			changesOf := func(revision int64) []byte { return binary.BigEndian.AppendUint64([]byte{changeTag}, uint64(revision)) }
			t.states[state].rows.Scan(changesOf(pair.Mod), changesOf(pair.Mod+1), func(_, row []byte) bool {
				if r := wire.NewReader(row[rowdigest.HeadBytes:]); bytes.Equal(r.Bytes(len(row)), pair.Key) {
					head = rowdigest.Head(row)
				}
				return true
			})
			page.Offsets, page.Heads = append(page.Offsets, uint32(offset)), append(page.Heads, head)
		}
		offset += pairBytes + len(pair.Key) + len(pair.Value)
	}
	digest, _ := rowdigest.SumResult(result, page.Encode())
	return digest
}
