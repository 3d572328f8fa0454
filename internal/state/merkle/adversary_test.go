package merkle

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/state/shape"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// leavesOf are the rows of each leaf of a tree that is in memory.
func leavesOf(n *node) (out [][]Row) {
	if n == nil {
		return nil
	}
	if n.level == 0 {
		return [][]Row{n.rows}
	}
	for _, k := range n.kids {
		out = append(out, leavesOf(k.node)...)
	}
	return out
}

// adversary chooses the next changes with the whole tree before its eyes.
type adversary struct {
	name   string
	choose func(step int, tree *Tree, key func(n int) []byte) []Change
}

func setting(keys ...[]byte) (out []Change) {
	for _, key := range keys {
		out = append(out, Change{Row: Row{Key: key}})
	}
	slices.SortFunc(out, func(a, b Change) int { return bytes.Compare(a.Key, b.Key) })
	return slices.CompactFunc(out, func(a, b Change) bool { return bytes.Equal(a.Key, b.Key) })
}

func deleting(rows []Row) (out []Change) {
	for _, row := range rows {
		out = append(out, Change{Row: row, Delete: true})
	}
	return out
}

// grow sets a few rows more, in disorder, while there are few.
func grow(step int, tree *Tree, key func(n int) []byte) []Change {
	if tree.Len() > 500 {
		return nil
	}
	var keys [][]byte
	for i := range 25 {
		keys = append(keys, key((step*25+i)*7919%100_003))
	}
	return setting(keys...)
}

var adversaries = []adversary{
	{"upwards, one by one", func(step int, _ *Tree, key func(int) []byte) []Change { return setting(key(step)) }},
	{"downwards, one by one", func(step int, _ *Tree, key func(int) []byte) []Change { return setting(key(90_000 - step)) }},
	{"into the fullest leaf", func(step int, tree *Tree, key func(int) []byte) []Change {
		var fullest []Row
		for _, rows := range leavesOf(tree.root.node) {
			if len(rows) > len(fullest) {
				fullest = rows
			}
		}
		if len(fullest) == 0 {
			return setting(key(0))
		}
		return setting(append(slices.Clone(fullest[len(fullest)/2].Key), byte(step)))
	}},
	{"every leaf down to its least", func(step int, tree *Tree, key func(int) []byte) []Change {
		if changes := grow(step, tree, key); step%40 < 20 && changes != nil {
			return changes
		}
		var out []Change
		for _, rows := range leavesOf(tree.root.node) {
			n := &node{rows: rows[:len(rows)-1]}
			if len(rows) > 1 && !shape.Thin(n.entries(), n.weight()) {
				out = append(out, deleting(rows[len(rows)-1:])...)
			}
		}
		return out
	}},
	{"one leaf of two, and back", func(step int, tree *Tree, key func(int) []byte) []Change {
		if changes := grow(step, tree, key); step%2 == 0 && changes != nil {
			return changes
		}
		var out []Change
		for i, rows := range leavesOf(tree.root.node) {
			if i%2 == 1 {
				out = append(out, deleting(rows)...)
			}
		}
		return out
	}},
	{"all rows but one of sixteen", func(step int, tree *Tree, key func(int) []byte) []Change {
		if changes := grow(step, tree, key); step%30 < 25 && changes != nil {
			return changes
		}
		var all []Row
		for _, rows := range leavesOf(tree.root.node) {
			all = append(all, rows...)
		}
		var out []Change
		for i, row := range all {
			if i%16 > 0 {
				out = append(out, deleting([]Row{row})...)
			}
		}
		return out
	}},
	{"long between short", func(step int, _ *Tree, key func(int) []byte) []Change {
		short := number(uint64(step * 7919 % 997))
		return setting(key(step), short, append(short, make([]byte, 8<<10-8)...), append(slices.Clone(short), 1))
	}},
}

// TestAdversary: nobody who chooses keys and deletions makes a tree deep or its
// nodes wide, or proofs of others' rows long beyond what M3 and M4 allow.
func TestAdversary(t *testing.T) {
	testenv.FullTier(t)
	prefix := func(size int) func(n int) []byte {
		return func(n int) []byte { return append(make([]byte, size-8), number(uint64(n))...) }
	}
	groups := func(n int) []byte { // separators are as long as keys
		return slices.Concat(number(uint64(n/5)), make([]byte, 8<<10-16), number(uint64(n%5)))
	}
	for name, key := range map[string]func(int) []byte{"short": prefix(8), "980 bytes": prefix(979), "8 KiB": prefix(8<<10 - 1), "groups of 8 KiB": groups} {
		for _, a := range adversaries {
			t.Run(name+", "+a.name, func(t *testing.T) {
				tree, longest := New(), 980
				for step := range 200 {
					changes := a.choose(step, tree, key)
					for _, c := range changes {
						longest = max(longest, len(c.Key))
					}
					tree = mustApply(t, tree, changes)
					if step%10 == 0 || step > 190 {
						checkShape(t, tree, longest)
					}
				}
				if tree.Len() == 0 {
					t.Fatal("nothing is left to tell")
				}
			})
		}
	}
}
