package readindex

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
)

const (
	// MaxBytes bounds the memory of an Index.
	MaxBytes = 2 << 20
	// idleSlots without a read end a History, so that writes stop paying for it.
	idleSlots = 1 << 14
)

// Index is the histories of one replica. The zero value is empty. Its owner calls Wrote for every row that
// a committed slot writes, and then EndSlot. It discards the Index when the state changes in any other way.
type Index struct {
	histories map[wire.Digest]*History // by the keyspace's hash; bounded by MaxBytes
	written   []*History               // by the running slot
	uses      uint64
	bytes     int
}

// Inspect returns the executed state of a keyspace. It reports false if the group does not serve
// the keyspace, or is deleting or restoring it.
type Inspect func(keyspace []byte) (State, bool)

// Bytes returns the memory in use.
func (x *Index) Bytes() int { return x.bytes }

// Use returns the History of a keyspace for a read after the last executed slot. It begins one
// if there is none, and returns nil if inspect reports false.
func (x *Index) Use(keyspace []byte, hash wire.Digest, slot uint64, inspect Inspect) *History {
	x.uses++
	if h := x.histories[hash]; h != nil {
		h.readAt, h.used = slot, x.uses
		return h
	}
	state, ok := inspect(keyspace)
	if !ok {
		return nil
	}
	if x.histories == nil {
		x.histories = map[wire.Digest]*History{}
	}
	h := &History{keyspace: bytes.Clone(keyspace), hash: hash, readAt: slot, used: x.uses}
	h.record(slot, state)
	x.histories[hash] = h
	x.resized(h)
	return h
}

// Learn adds counts and changes to a History, unless that has ended since their read began.
func (x *Index) Learn(h *History, counts []Count, changes ...*ChangeRows) {
	if x.histories[h.hash] == h {
		h.counts = WithCounts(h.counts, counts)
		for _, c := range changes {
			h.changes = WithChanges(h.changes, c)
		}
		x.resized(h)
	}
}

// Wrote notes a write to the keyspace with a hash.
func (x *Index) Wrote(hash wire.Digest) {
	if h := x.histories[hash]; h != nil && !h.written {
		h.written, x.written = true, append(x.written, h)
	}
}

// EndSlot records the state of the keyspaces that a slot has written.
func (x *Index) EndSlot(slot uint64, inspect Inspect) {
	for _, h := range x.written {
		h.written = false
		if x.histories[h.hash] != h { // it has just made room for another
			continue
		}
		state, ok := inspect(h.keyspace)
		continues := ok && state.Rules == h.head.Rules && state.Revision >= h.head.Revision
		if continues && slot-h.readAt < idleSlots {
			h.record(slot, state)
			x.resized(h)
		} else {
			x.forget(h)
		}
	}
	clear(x.written)
	x.written = x.written[:0]
}

func (x *Index) forget(h *History) {
	delete(x.histories, h.hash)
	x.bytes -= h.bytes
}

// resized counts the new size of a History. Above MaxBytes, it forgets those that were read longest ago.
func (x *Index) resized(h *History) {
	size := h.size()
	x.bytes, h.bytes = x.bytes+size-h.bytes, size
	if x.bytes <= MaxBytes {
		return
	}
	oldest := slices.SortedFunc(maps.Values(x.histories), func(a, b *History) int { return cmp.Compare(a.used, b.used) })
	for ; x.bytes > MaxBytes/4*3; oldest = oldest[1:] {
		x.forget(oldest[0])
	}
}
