package engine

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/shape"
)

// copied counts what imports have stored since the last complete state. It is only for display.
type copied struct {
	fromEmpty bool // so they need all of the target
	leaves    packed.Tally
	rowBytes  uint64 // of keys and values
}

func (c *copied) addLeaves(t packed.Tally) {
	c.leaves.Rows += t.Rows
	c.leaves.Bytes += t.Bytes
	c.leaves.ValueBytes += t.ValueBytes
}

func (c *copied) bytes() uint64 { return c.leaves.Bytes + c.rowBytes }

func (c *copied) encode(w *wire.Writer) {
	w.Bool(c.fromEmpty)
	for _, n := range [...]uint64{c.leaves.Rows, c.leaves.Bytes, c.leaves.ValueBytes, c.rowBytes} {
		w.U64(n)
	}
}

func decodeCopied(r *wire.Reader) copied {
	return copied{r.Bool(), packed.Tally{Rows: r.U64(), Bytes: r.U64(), ValueBytes: r.U64()}, r.U64()}
}

// Progress returns the bytes of leaves and rows that imports have stored since the last complete state. A key counts in both.
// It estimates their total from the rows whose leaves have come. The total is 0 if only differences are needed.
func (im *Import) Progress() (done, total uint64) {
	if im.e.resume == nil {
		return 0, 0
	}
	c := im.e.resume.copied
	if !c.fromEmpty || c.leaves.Rows == 0 {
		return c.bytes(), 0
	}
	rows, rowBytes := im.estimateRows(), c.leaves.Bytes-c.leaves.Rows*shape.EntrySize+c.leaves.ValueBytes
	return c.bytes(), max(c.leaves.Bytes, rows*(c.leaves.Bytes/c.leaves.Rows)) + rows*(rowBytes/c.leaves.Rows)
}

// estimateRows takes a tree whose root is still to come to be as large as it was in an earlier
// target, or else as the median of the others. The mean would follow a single large keyspace.
func (im *Import) estimateRows() (rows uint64) {
	var sizes []uint64
	for _, p := range im.target.partitions {
		size := max(p.tree.Rows, im.e.saved.tree(p.number).Rows, im.e.resume.draft.tree(p.number).Rows)
		if im.fetch != nil && im.tree == p.number {
			size = max(size, im.fetch.Rows)
		}
		if size > 0 {
			sizes, rows = append(sizes, size), rows+size
		}
	}
	if len(sizes) > 2 {
		slices.Sort(sizes)
		rows += uint64(len(im.target.partitions)-len(sizes)) * sizes[(len(sizes)-1)/2]
	}
	return rows + im.target.changes.Rows
}
