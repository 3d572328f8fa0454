package engine

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/shape"
	"github.com/tagma-db/tagma/machine"
)

// Damaged reports whether a store holds only what was readable of a damaged one. It must be opened
// as Partial, and stays damaged until an Import or Clear replaces its record.
//
// A repair is an Import of the store's own Head, with BeginRepair in place of BeginRows. Like any
// Import, it asks only for the nodes and rows that the store lacks.
func Damaged(store machine.Rows) bool {
	_, damaged := store.Get([]byte(rowstore.DamageKey))
	return damaged
}

// SurvivingHead returns the Head of a Damaged store, or nil if part of it is lost. Unless it is
// certain, its record and its trees may belong to different slots.
func SurvivingHead(store machine.Rows, group uint64) (h *Head, certain bool) {
	record, found := store.Get(RecordKey(group))
	roots, _ := store.Get(groupKey(spaceTrees, group))
	t, _, err := decodeTrees(roots)
	if !found || err != nil {
		return nil, false
	}
	doubts, _ := store.Get([]byte(rowstore.DamageKey))
	return t.head(bytes.Clone(record)), !slices.Contains(doubts, spaceRecord) && !slices.Contains(doubts, spaceTrees)
}

// Clear turns a Damaged store into the state before the first slot.
func (e *Engine) Clear() {
	e.dropResumePoint()
	e.builder.replace(trees{})
	e.saved, e.partial, e.suspect, e.damaged = trees{}, false, false, false
	batch := e.backend.NewBatch(0)
	batch.SetApplied(0, nil)
	batch.DeleteRange(RecordKey(e.o.Group), rowEnd)
	batch.Set(groupKey(spaceTrees, e.o.Group), e.saved.encode(e.native))
	batch.Delete([]byte(rowstore.DamageKey))
	batch.Commit()
	e.startBuffer(0)
}

// BeginRepair is BeginRows for an Import of the store's own Head. It saves nothing, so after a
// crash the store still names its state.
func (im *Import) BeginRepair() {
	e := im.e
	e.deleteResumeRow() // it would not cover the rows that the repair writes
	im.search = newSearch(e.backend, unknownRows(), im.target)
	e.builder.replace(im.target)
	e.saved, e.suspect = im.target, false
}

const (
	// maxRebuildBytes bounds the rows that are hashed to rebuild a leaf. Beyond that, fetching it is cheaper.
	maxRebuildBytes = 256 << 10
	nodeCostBytes   = 4 << 10 // of hashed rows, which cost as much as looking at a node
	rowCostBytes    = 128     // of passing a row, besides its value
)

// rebuildLeaf guesses a wanted leaf from the stored rows in its range; the caller checks its digest.
// The leaves below a damaged node have lost their addresses, and this saves fetching them.
func (im *Import) rebuildLeaf(tree uint16, w packed.Want) []byte {
	if tree == ChangesTree || w.Level != 0 && w.Level != packed.TopLevel {
		return nil
	}
	lo, hi := w.Lo, w.Hi()
	if lo == nil {
		lo = binary.BigEndian.AppendUint16([]byte{SpaceRows}, tree<<(16-partitionBits))
	}
	if hi == nil {
		hi = rowEnd
	}
	var rows []packed.Row
	changes, cost := packed.Cursor{Nodes: im.e.backend}, 0
	im.e.o.Store.Scan(lo, hi, func(key, value []byte) bool {
		cost += rowCostBytes + len(value)
		if cost > maxRebuildBytes || partitionOf(key) != tree {
			return false
		}
		changes.Seek(im.target.changes, key, false)
		if !bytes.Equal(changes.Key(), key) { // most changes since the boundary are new rows, which no leaf has yet
			rows = append(rows, packed.Row{Key: bytes.Clone(key), Value: sha256.Sum256(value), Length: uint64(len(value))})
		}
		return len(rows) < shape.MaxEntries
	})
	im.budget -= cost / nodeCostBytes
	return packed.EncodeLeaf(rows)
}

// Stored reads whatever the store has, whether that is a complete state or not. The replica that
// asks for an item knows its digest, so the item need not belong to any particular checkpoint.
type Stored struct {
	backend rowstore.Backend
	trees   trees
}

// Stored returns a reader for use at once, or by the next job that is queued.
func (e *Engine) Stored() Stored { return Stored{e.backend, e.saved} }

// Node returns the wire encoding of the node at a position in a tree, or nil if it is unreadable.
func (s Stored) Node(tree uint16, level uint8, key []byte) []byte {
	raw, _ := packed.Encode(s.backend, s.trees.tree(tree), level, key)
	return raw
}

// Row returns the value of a replicated row, or nil.
func (s Stored) Row(key []byte) (value []byte) {
	if bytes.HasPrefix(key, rowStart) {
		value, _ = s.backend.Peek(key)
	}
	return value
}
