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
type builder struct {
	trees
	backend rowstore.Backend
	editor  packed.Editor
	cleaner cleaner
}

func newBuilder(saved trees, backend rowstore.Backend, minSegment int64) builder {
	return builder{trees: saved, backend: backend, editor: packed.Editor{Nodes: backend},
		cleaner: cleaner{backend: backend, minSegment: minSegment, minStep: minSegment, due: -1}}
}

// replace takes trees that do not derive from the builder's own.
func (b *builder) replace(t trees) {
	b.cleaner.imported += b.editor.Churn
	b.trees, b.editor.Churn = t, 0
	b.cleaner.restart()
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
	b.editor.Reaching = leavesAhead(b.backend, b.trees, rows)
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
