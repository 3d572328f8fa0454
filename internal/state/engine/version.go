package engine

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Version is the immutable state after one slot. Once it is hashed, jobs may read it.
type Version struct {
	seq     uint64
	number  uint64
	record  []byte
	backend rowstore.Backend
	own     *buffer // the writes since the previous version; nil once they are saved

	// Only jobs read these two, so the job that saves the version can replace them.
	view    *rowstore.View
	buffers []*buffer // what view may lack, newest first

	trees    trees
	replaced []rowstore.Address // inner nodes that only older versions use
	proofs   map[proofID][]byte // at most maxCachedProofs

	boundary, hashed, saving bool
}

// Head returns what the version's root is computed from.
func (v *Version) Head() *Head { return v.trees.head(v.record) }

// Node returns the wire encoding of the node at a position in a tree, or nil.
func (v *Version) Node(tree uint16, level uint8, key []byte) []byte {
	raw, err := packed.Encode(v.backend, v.trees.tree(tree), level, key)
	check(v.backend, err)
	return raw
}

const (
	maxSkipRows  = 16      // between two wanted rows, beyond which a seek is cheaper
	maxSkipBytes = 1 << 20 // in one call of Values

	// A scan reads a block from each level of the store, also from the largest. The rows in which two states differ are
	// far apart and recently written, so a lookup finds them in a small level. Values therefore looks up
	// the next lookupRun keys one by one after a scan that has found fewer than minScanRun.
	minScanRun = 8
	lookupRun  = 64
)

// Values yields the values of keys, which come from another replica. It stops at a key that
// is absent or out of order, or when it has skipped too much, so that a call costs at most
// one pass over the rows. It returns the bytes that it skipped.
func (v *Version) Values(keys [][]byte, yield func(value []byte) bool) (skipped int) {
	for i, key := range keys {
		if len(key) == 0 || key[0] != SpaceRows || i > 0 && bytes.Compare(keys[i-1], key) >= 0 {
			keys = keys[:i]
			break
		}
	}
	rows, lookups := v.view.Rows(), 0
	for more := true; more && len(keys) > 0 && skipped <= maxSkipBytes; {
		if b, c := v.buffered(keys[0]); c != nil {
			value, ok := b.value(c, rows.Get)
			more, keys = ok && yield(value), keys[1:]
			continue
		}
		if lookups > 0 {
			value, ok := rows.Get(keys[0])
			more, keys, lookups = ok && yield(value), keys[1:], lookups-1
			continue
		}
		passed, wanted := 0, len(keys)
		more = false
		rows.Scan(keys[0], rowEnd, func(key, value []byte) bool {
			if order := bytes.Compare(key, keys[0]); order != 0 {
				passed, skipped = passed+1, skipped+len(value)
				return order < 0 && passed < maxSkipRows && skipped <= maxSkipBytes
			}
			if more, passed, keys = yield(value), 0, keys[1:]; !more || len(keys) == 0 {
				return false
			}
			_, c := v.buffered(keys[0])
			return c == nil
		})
		if passed == maxSkipRows && wanted-len(keys) < minScanRun {
			lookups = lookupRun
		}
	}
	return skipped
}

func (v *Version) buffered(key []byte) (*buffer, *cell) {
	for _, b := range v.buffers {
		if page, at, found := b.search(key); found {
			return b, &b.pages[page].cells[at]
		}
	}
	return nil, nil
}
