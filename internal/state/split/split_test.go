package split

import (
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// everywhere assigns each row to all nodes.
type everywhere struct{ machine.Shard }

func (everywhere) Assign(_, _ []byte) machine.Assignment {
	return machine.Assignment{To: machine.AllNodes}
}

// tally is the rows of a node that only counts the bytes written to it.
type tally struct {
	machine.Rows
	bytes *int
}

func (r tally) Set(_, value []byte) { *r.bytes += len(value) }
func (r tally) Add(_, value []byte) { *r.bytes += len(value) }

func TestWritesAreNotMultipliedWithoutBound(t *testing.T) {
	value, rows := make([]byte, 256<<10), storage.NewMemRows()
	for i := range byte(40) {
		rows.Set([]byte{1, i}, value)
	}
	for _, key := range [][]byte{{0}, {2}} { // behind the cursor, and ahead of it
		for _, levels := range []int{1, 4} {
			written, tree, c := 0, []machine.Rows{rows}, Copy{Cursor: []byte{1}}
			for len(tree) < Nodes(levels) {
				tree = append(tree, tally{bytes: &written})
			}
			for range 40 {
				c.Set(key, value)
			}
			_, done := c.Step(everywhere{}, tree, 1)
			if wide := levels > 1; c.Overrun() != wide || done == wide || wide && written > maxShared {
				t.Errorf("row %d, %d levels: %d bytes written, done %t, overrun %t", key[0], levels, written, done, c.Overrun())
			}
		}
	}
}

// Copying more than that would slow down a group that is already behind its writers.
func TestStepCopiesJustEnoughToOutrunWrites(t *testing.T) {
	value, rows := make([]byte, 100), storage.NewMemRows()
	for i := range byte(100) {
		rows.Set([]byte{1, i}, value)
	}
	for _, x := range []struct {
		key                  []byte
		writes, budget, want int // in rows
	}{
		{[]byte{0, 0}, 10, 0, 10}, // behind the cursor
		{[]byte{2, 0}, 10, 0, 20},
		{[]byte{2, 0}, 10, 30, 20}, // each row goes to two nodes, and counts twice against the budget
		{[]byte{2, 0}, 10, 60, 30},
	} {
		written := 0
		c, tree := Copy{Cursor: []byte{1}}, []machine.Rows{rows, tally{bytes: &written}, tally{bytes: &written}}
		for range x.writes {
			c.Set(x.key, value)
		}
		if c.Step(everywhere{}, tree, max(1, int64(x.budget)*weight(x.key, value))); int(c.Cursor[1]) != x.want {
			t.Errorf("%+v: the step has copied %d rows", x, c.Cursor[1])
		}
	}
}
