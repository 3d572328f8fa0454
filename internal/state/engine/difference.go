package engine

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// difference walks, in ascending order, the keys at which a base may differ from a target. Those are the keys
// that either state has written since its boundary, and the differences between the partitions' trees.
type difference struct {
	base
	backend rowstore.Backend
	target  trees
	rows    merger // over the base, for lookups
	changed merger // over both trees of changes

	partition uint16         // the next one to compare
	differ    *packed.Differ // of the previous one
	differing []byte         // its current key; nil after the last partition
}

func newDifference(backend rowstore.Backend, b base, target trees) *difference {
	before, after := trees{changes: b.trees.changes}, trees{changes: target.changes}
	d := &difference{base: b, backend: backend, target: target, partition: partitionOf(b.from), rows: newMerger(b.trees.cursors(backend)),
		changed: newMerger(append(before.cursors(backend), after.cursors(backend)...))}
	d.changed.seek(b.from, false)
	d.differing = d.nextInPartitions()
	return d
}

// lower returns the current key if that is below limit, and otherwise limit.
func (d *difference) lower(limit []byte) []byte {
	for _, key := range [...][]byte{d.changed.key, d.differing} {
		if key != nil && bytes.Compare(key, limit) < 0 {
			limit = key
		}
	}
	return limit
}

// pass moves on if key is the current one.
func (d *difference) pass(key []byte) {
	if bytes.Equal(d.changed.key, key) {
		d.changed.step()
	}
	if bytes.Equal(d.differing, key) {
		d.differing = d.nextInPartitions()
	}
}

func (d *difference) nextInPartitions() []byte {
	for ; ; d.partition++ {
		if d.differ != nil {
			row, ok, err := d.differ.Next()
			check(d.backend, err)
			if ok {
				return row.Key
			}
		}
		d.differ = nil
		if d.partition >= 1<<partitionBits {
			return nil
		}
		if from, to := d.trees.tree(d.partition), d.target.tree(d.partition); from.Digest != to.Digest {
			d.differ = packed.NewDiffer(d.backend, from, to)
			d.differ.From = d.from
		}
	}
}
