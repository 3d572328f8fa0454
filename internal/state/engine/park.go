package engine

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/merkle"
)

// Unsaved slots exist on disk only in the log. A clean stop parks a copy of their writes in
// the store, so that disaster recovery finds them even if the log is damaged by then. For
// each buffer, under its last slot:
//
//	(no key)  → the slot before its first 8 | boundary 1 | the group's record
//	row key   → op 1 | value
//
// The header is written last, so a buffer that has one is complete.

// parkBatch is the size at which Park starts a new batch.
const parkBatch = 1 << 20

// Park copies all unsaved writes to the store. The current state is that after slot seq.
func (e *Engine) Park(seq uint64, record []byte) {
	from := e.o.Store.Applied()
	for _, v := range append(slices.Clip(e.unsaved), &Version{seq: seq, record: record, own: e.active}) {
		if v.seq <= from {
			continue
		}
		b, prefix := v.own, SlotKey(spaceParked, e.o.Group, v.seq)
		batch, size := e.backend.NewBatch(0), 0
		for key, c := range b.cells {
			op := Delete
			value, exists := b.value(c, e.backend.Peek)
			if exists {
				op = Set
			}
			batch.Set(slices.Concat(prefix, key), append([]byte{byte(op)}, value...))
			if size += len(key) + len(value); size > parkBatch {
				batch.Commit()
				batch, size = e.backend.NewBatch(0), 0
			}
		}
		var header wire.Writer
		header.U64(from)
		header.Bool(v.boundary)
		batch.Set(prefix, append(header.B, v.record...))
		batch.Commit()
		from = v.seq
	}
}

// Unpark repeats the writes of the parked buffer that continues from slot seq. It returns
// the group's record after them, or nil if there is no such buffer.
func (e *Engine) Unpark(seq uint64) (record []byte, boundary bool) {
	rows, lo := e.backend.Snapshot(), SlotKey(spaceParked, e.o.Group, seq+1)
	_, hi := spaceBounds(spaceParked, e.o.Group)
	var prefix []byte
	rows.Scan(lo, hi, func(key, value []byte) bool {
		r := wire.NewReader(value)
		if prefix == nil {
			if len(key) == len(lo) && r.U64() <= seq {
				prefix, boundary, record = bytes.Clone(key), r.Bool(), bytes.Clone(r.Raw(r.Left()))
			}
			return record != nil
		}
		key, ok := bytes.CutPrefix(key, prefix)
		if ok = ok && bytes.HasPrefix(key, rowStart) && len(key) <= merkle.MaxKey; ok {
			e.Write(Op(r.U8()), key, r.Raw(r.Left()))
		}
		return ok
	})
	check(e.backend, rows.Close())
	return record, boundary
}

// DropParked deletes the parked buffers.
func (e *Engine) DropParked() {
	lo, hi := spaceBounds(spaceParked, e.o.Group)
	found := false
	if e.o.Store.Scan(lo, hi, func(_, _ []byte) bool { found = true; return false }); found {
		batch := e.backend.NewBatch(0)
		batch.DeleteRange(lo, hi)
		batch.Commit()
	}
}
