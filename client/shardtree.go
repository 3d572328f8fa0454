package client

import (
	"sync"
	"sync/atomic"

	"github.com/tagma-db/tagma/internal/base/shard"
)

// shardNode is a shard in a shardTree.
type shardNode struct {
	shard.Place
	keyspace string
	number   int // see Table.Keyspaces
	tree     *shardTree
	children atomic.Pointer[[2]*shardNode] // nil until it is known to have split
}

// leaf returns the deepest known shard below n that holds a point.
func (n *shardNode) leaf(p shard.Point) *shardNode {
	for children := n.children.Load(); children != nil; children = n.children.Load() {
		n = children[p.Bit(n.Depth)]
	}
	return n
}

// hasHeader reports whether operations on the shard may require its header.
func (n *shardNode) hasHeader() bool { return n.Depth > 0 || n.tree.grows.Load() }

// learn adds the children that a header names, and reports whether it is this shard's pointer.
// The header must come from the replicas' agreed answer or from a proof.
func (n *shardNode) learn(header []byte) bool {
	h, ok := shard.Decode(header)
	if !ok || !h.IsPointer() || h.Table != n.tree.table || h.Place != n.Place {
		return false
	}
	t := n.tree
	t.mu.Lock()
	defer t.mu.Unlock()
	if n.children.Load() == nil {
		children := [2]*shardNode{
			{Place: n.Child(0), keyspace: h.Children[0], number: n.number, tree: t},
			{Place: n.Child(1), keyspace: h.Children[1], number: len(t.keyspaces), tree: t},
		}
		t.keyspaces[n.number] = h.Children[0]
		t.keyspaces = append(t.keyspaces, h.Children[1])
		n.children.Store(&children)
	}
	return true
}

// shardTree is the shards of a table as far as a client has met them. Shards never merge, so it only grows.
type shardTree struct {
	table shard.Table
	roots []*shardNode
	grows atomic.Bool // every root has a header
	kind  tableKind

	mu        sync.Mutex
	keyspaces []string // of the leaves, by number
}

func newShardTree(table shard.Table, grows bool) *shardTree {
	t := &shardTree{table: table, keyspaces: table.RootNames()}
	for i, name := range t.keyspaces {
		t.roots = append(t.roots, &shardNode{Place: shard.Place{Root: i}, keyspace: name, number: i, tree: t})
	}
	t.grows.Store(grows)
	return t
}

func (t *shardTree) leaf(p shard.Point) *shardNode { return t.roots[p.Root].leaf(p) }

// size counts the known leaves.
func (t *shardTree) size() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.keyspaces)
}

// maxCachedTables bounds the tables whose shards a client remembers while no Table is open.
const maxCachedTables = 256

// shardCache lets the Tables of one connection share what they learn, so that a program that
// opens a table for each call still goes straight to the key's shard.
type shardCache struct {
	mu    sync.Mutex
	trees map[shard.Table]*atomic.Pointer[shardTree]
	// owners has the tables of the shards that were written by their keyspaces' names, or nil for a name without one.
	owners map[string]*Table
}

func (c *shardCache) ownerOf(keyspace string) (t *Table, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, known = c.owners[keyspace]
	return t, known
}

func (c *shardCache) setOwner(keyspace string, t *Table) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.owners == nil || len(c.owners) >= maxCachedTables {
		c.owners = map[string]*Table{}
	}
	c.owners[keyspace] = t
}

// of returns the place of a table's tree, which is replaced if a recovery undoes a split.
func (c *shardCache) of(table shard.Table, grows bool) *atomic.Pointer[shardTree] {
	c.mu.Lock()
	defer c.mu.Unlock()
	tree := c.trees[table]
	if tree == nil {
		for other := range c.trees {
			if len(c.trees) < maxCachedTables {
				break
			}
			delete(c.trees, other)
		}
		tree = new(atomic.Pointer[shardTree])
		tree.Store(newShardTree(table, grows))
		c.trees[table] = tree
	} else if grows {
		tree.Load().grows.Store(true)
	}
	return tree
}
