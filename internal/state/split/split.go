package split

import (
	"bytes"
	"math/bits"

	"github.com/tagma-db/tagma/machine"
)

// rowOverhead is what a row counts for beside its key and value, because writing and hashing a
// small row take longer than its bytes suggest.
const rowOverhead = 128

// maxShared bounds the weight that one step writes for rows that go to more than two nodes. A slot
// that rewrites large roles would otherwise be repeated for each of up to 30 nodes.
const maxShared = 32 << 20

func weight(key, value []byte) int64 { return int64(rowOverhead + len(key) + len(value)) }

// Nodes returns the keyspaces in a split of so many levels, including the shard itself.
func Nodes(levels int) int { return 2<<levels - 1 }

// Copy is the progress of a split. The zero value is its beginning.
type Copy struct {
	Cursor []byte // the first row that is not copied

	// Since the last Step.
	behind []row // writes behind the cursor, in order
	owed   int64 // weight that must be copied, so that what remains shrinks by as much as was set

	shared int64 // see maxShared; of the last Step
}

// Overrun reports whether the last Step has given up, because too many rows went to every leaf.
// The copies are then useless. It never happens in a split into two.
func (c *Copy) Overrun() bool { return c.shared > maxShared }

// recipients returns the nodes that get a row, and accounts for it.
func (c *Copy) recipients(shard machine.Shard, tree []machine.Rows, key, value []byte) []machine.Rows {
	to := assigned(shard.Assign(key, value), tree)
	if len(to) > 2 {
		c.shared += weight(key, value) * int64(len(to))
	}
	return to
}

type row struct {
	key, value []byte // of a deleted row, its last value
	deleted    bool
}

// Set must be told of each row that is set in the shard.
func (c *Copy) Set(key, value []byte) {
	if c.owed += weight(key, value); bytes.Compare(key, c.Cursor) < 0 {
		c.behind = append(c.behind, row{key: bytes.Clone(key), value: bytes.Clone(value)})
	} else {
		c.owed += weight(key, value) // the row itself remains to be copied
	}
}

// Delete must precede each deletion in the shard's rows.
func (c *Copy) Delete(shard machine.Rows, key []byte) {
	if bytes.Compare(key, c.Cursor) >= 0 {
		return
	}
	if value, ok := shard.Get(key); ok {
		c.behind = append(c.behind, row{bytes.Clone(key), bytes.Clone(value), true})
	}
}

// Step repeats the writes behind the cursor, and then copies a budget of bytes, or more if that is
// needed to outrun the writers: the shard then at most doubles during the copy. tree has the rows of
// each node. It returns the bytes that it has passed, and whether the copy is complete. It is so
// only until the shard's next write, so the switch must follow a Step that reports it.
func (c *Copy) Step(shard machine.Shard, tree []machine.Rows, budget int64) (copied int64, done bool) {
	c.shared = 0
	for _, r := range c.behind {
		nodes := c.recipients(shard, tree, r.key, r.value)
		if c.Overrun() {
			return 0, false
		}
		for _, to := range nodes {
			if r.deleted {
				to.Delete(r.key)
			} else {
				to.Set(r.key, r.value)
			}
		}
	}
	owed := c.owed
	type addition struct {
		row
		to []machine.Rows
	}
	var next []addition
	c.behind, c.owed, done = nil, 0, true
	tree[0].Scan(c.Cursor, nil, func(key, value []byte) bool {
		if done = budget > 0 || owed > 0; !done {
			c.Cursor = bytes.Clone(key)
			return false
		}
		to := c.recipients(shard, tree, key, value)
		next = append(next, addition{row{key: bytes.Clone(key), value: bytes.Clone(value)}, to})
		owed -= weight(key, value)
		budget -= weight(key, value) * int64(max(1, len(to)))
		return !c.Overrun()
	})
	if c.Overrun() {
		return 0, false
	}
	if done && len(next) > 0 {
		c.Cursor = append(bytes.Clone(next[len(next)-1].key), 0)
	}
	for _, r := range next {
		copied += int64(len(r.key) + len(r.value))
		for _, to := range r.to {
			to.Add(r.key, r.value)
		}
	}
	return copied, done
}

func assigned(a machine.Assignment, tree []machine.Rows) []machine.Rows {
	leaves := tree[len(tree)/2:]
	switch a.To {
	case machine.OneLeaf:
		leaf := a.Path >> (64 - bits.TrailingZeros(uint(len(leaves))))
		return leaves[leaf : leaf+1]
	case machine.AllLeaves:
		return leaves
	case machine.AllNodes:
		return tree[1:]
	}
	return nil
}
