package client

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// pageReplay repeats the reads that have made the receipt of a range or of a key's history.
type pageReplay struct {
	// verify checks the receipt's next page as the answer to an encoded operation.
	verify  func(m machine.Reader, op []byte) (proof.Read, error)
	store   machine.Reader
	inShard bool // the pages are from a table that grows
}

// fill sets what the pages prove.
func (p pageReplay) fill(r *Receipt, q *control.Query) error {
	if q.Principal != [32]byte{} || q.Limits != (machine.Limits{}) || q.Delegate {
		return errors.New("its read names a reader or limits")
	}
	decoded, _ := kv.DecodeOp(q.Op) // a malformed one matches no case
	switch op := decoded.(type) {
	case kv.Range:
		return p.fillRange(r, op)
	case kv.Versions:
		if op.Revision == 0 && op.From == (kv.Position{}) {
			return p.fillHistory(r, op.Key)
		}
	}
	return errors.New("its operation is not a range or a key's whole history")
}

func (p pageReplay) next(m machine.Reader, op kv.Op) (proof.Read, error) {
	if p.inShard {
		op = kv.InShard{Op: op}
	}
	return p.verify(m, op.Encode())
}

func (p pageReplay) fillRange(r *Receipt, op kv.Range) error {
	if op.Before != 0 { // the receipt would state later versions as those of its revision
		return errors.New("its range is read at a time")
	}
	store := provenWriters{Reader: p.store, byKey: map[string]*kv.Writer{}}
	read := func(_ context.Context, op kv.Range, _, _ bool) (kv.RangeReply, int64, error) {
		return pageOf[kv.RangeReply](p.next(store, op))
	}
	r.Range = &op
	return pageReader(read).pages(context.Background(), op, 0, func(page kv.RangeReply, _ int64) error {
		r.Reply.KVs, r.Reply.Count, r.Reply.More = append(r.Reply.KVs, page.KVs...), r.Reply.Count+page.Count, page.More
		for _, pair := range page.KVs {
			r.Writers = append(r.Writers, store.byKey[string(pair.Key)])
		}
		return nil
	})
}

func (p pageReplay) fillHistory(r *Receipt, key []byte) error {
	read := func(_ context.Context, op kv.Versions) (kv.VersionsReply, int64, error) {
		return pageOf[kv.VersionsReply](p.next(p.store, op))
	}
	history, err := versionReader(read).all(context.Background(), key)
	r.History = &history
	return err
}

// provenWriters is the store for the pages of a range. It notes the writer of each pair, which no reply
// has, but the proof does. All pages are of one revision, so a key has one writer.
type provenWriters struct {
	machine.Reader
	byKey map[string]*kv.Writer
}

// Read implements machine.Reader.
func (w provenWriters) Read(rows machine.Rows, call machine.Call) (result []byte, version uint64, ok bool) {
	result, version, ok = w.Reader.Read(rows, call)
	if protocol.Has(call.Protocol, protocol.Writers) {
		page, _, _ := replyOf[kv.RangeReply](decodeAnswer(result)) // the caller reports a refusal
		for _, pair := range page.KVs {
			w.byKey[string(pair.Key)] = kv.Machine{}.WriterOf(rows, pair)
		}
	}
	return result, version, ok
}

// keys returns the keys of which a receipt of pages says something.
func (r *Receipt) keys() kv.Interval {
	if r.History != nil {
		return kv.Key(r.History.Key)
	}
	return r.Range.Interval
}

// showsAbsence reports whether a receipt of pages has found nothing.
func (r *Receipt) showsAbsence() bool {
	if r.History != nil {
		return len(r.History.Versions) == 0
	}
	return r.Range != nil && r.Reply.Count == 0
}
