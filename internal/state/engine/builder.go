package engine

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// builder owns the newest trees. It applies checkpoints to them and cleans their segments.
// All later trees derive from its own, so a segment that these do not use is never used again.
type builder struct {
	trees
	backend    rowstore.Backend
	editor     packed.Editor
	minSegment int
	cleanAfter int64           // bytes of churn after which clean looks again; negative if it is forced
	maxMoved   int64           // live bytes after which a cleaning that is not forced stops
	unused     map[uint32]bool // segments that clean has reported and that still exist
}

// apply adds the changes since the previous checkpoint, which ascend by key.
func (b *builder) apply(rows []packed.Row, boundary bool) {
	if len(rows) == 0 && !boundary {
		return
	}
	rows = b.withEarlierChanges(rows)
	if !boundary {
		b.changes = b.editor.Build(rows)
		return
	}
	next := slices.Clone(b.partitions)
	for len(rows) > 0 {
		number := partitionOf(rows[0].Key)
		n := sort.Search(len(rows), func(i int) bool { return partitionOf(rows[i].Key) > number })
		i, ok := next.search(number)
		if !ok {
			next = slices.Insert(next, i, partition{number: number})
		}
		next[i].tree, rows = b.editor.Apply(next[i].tree, rows[:n]), rows[n:]
	}
	b.trees = trees{partitions: slices.DeleteFunc(next, func(p partition) bool { return p.tree.Rows == 0 })}
}

// withEarlierChanges merges the tree of changes into newer rows.
func (b *builder) withEarlierChanges(rows []packed.Row) []packed.Row {
	if b.changes.Rows == 0 {
		return rows
	}
	var merged []packed.Row
	old := packed.Cursor{Nodes: b.backend}
	for old.Seek(b.changes, nil, false); old.Key() != nil; old.Step(false) {
		n, found := sort.Find(len(rows), func(i int) int { return bytes.Compare(old.Key(), rows[i].Key) })
		if merged, rows = append(merged, rows[:n]...), rows[n:]; !found {
			merged = append(merged, old.Row())
		}
	}
	b.editor.Err = cmp.Or(b.editor.Err, old.Err)
	return append(merged, rows...)
}

// maxCleanInterval bounds the churn between two cleanings, and so the length of each.
const maxCleanInterval = 512 << 20

// maxMovedBytes bounds the delay and the disk space of a cleaning that finds more garbage
// than that churn leaves, as it may in the store of a release that tolerates more.
const maxMovedBytes = 512 << 20

// clean returns the segments that the trees have stopped using. It first moves the live
// nodes out of the emptiest segments: those that are three quarters garbage, which are
// cheap to empty, and more while a quarter of all bytes are garbage.
//
// Live bytes are counted by walking the inner nodes. That is cheap next to the churn
// between two walks, and leaves no counters to keep consistent across crashes.
func (b *builder) clean() (unused []uint32) {
	if b.editor.Churn <= b.cleanAfter {
		return nil
	}
	live, total := map[uint32]int64{}, int64(0)
	for _, root := range b.roots() {
		b.editor.Walk(*root, func(a rowstore.Address) {
			live[a.Segment] += int64(a.Size)
			total += int64(a.Size)
		})
	}
	candidates, garbage, moved := b.candidates(), int64(0), int64(0)
	next := max(2*int64(b.minSegment), min(total/4, maxCleanInterval))
	for _, s := range candidates {
		garbage += int64(s.Size) - live[s.Number]
	}
	slices.SortStableFunc(candidates, func(x, y rowstore.Segment) int {
		return cmp.Compare(live[x.Number]*int64(y.Size), live[y.Number]*int64(x.Size))
	})
	spare := b.spareBytes()
	for _, s := range candidates {
		if live[s.Number] > int64(s.Size)/4 && garbage <= total/3 {
			break
		}
		if moved >= b.maxMoved && b.cleanAfter >= 0 {
			next = 0 // the next checkpoint continues
			break
		}
		if moved+live[s.Number] > spare {
			continue // its copy could fill the disk
		}
		garbage -= int64(s.Size) - live[s.Number]
		unused, b.unused[s.Number], moved = append(unused, s.Number), true, moved+live[s.Number]
	}
	if moved > 0 {
		b.partitions = slices.Clone(b.partitions)
		for _, root := range b.roots() {
			*root = b.editor.Relocate(*root, func(a rowstore.Address) bool { return b.unused[a.Segment] })
		}
	}
	b.editor.Churn, b.cleanAfter = 0, next
	return unused
}

// spareBytes returns how many live bytes a cleaning has the disk space to move.
func (b *builder) spareBytes() int64 {
	if disk, ok := b.backend.(rowstore.Bounded); ok {
		if spare, known := disk.SpareBytes(); known {
			return spare
		}
	}
	return 1<<63 - 1
}

// candidates returns the closed segments that clean has not reported yet.
func (b *builder) candidates() []rowstore.Segment {
	segments, reported := b.backend.Segments(), b.unused
	b.unused = map[uint32]bool{}
	return slices.DeleteFunc(segments[:max(len(segments)-1, 0)], func(s rowstore.Segment) bool {
		b.unused[s.Number] = reported[s.Number]
		return reported[s.Number]
	})
}
