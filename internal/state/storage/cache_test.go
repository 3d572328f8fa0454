package storage

import (
	"testing"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

func TestDroppedNodesFreeTheirShare(t *testing.T) {
	c := NewCache(1<<20, 100)
	defer c.Close()
	first, second := nodeKey{owner: &treeFiles{}}, nodeKey{owner: &treeFiles{}}
	c.addNode(first, make([]byte, 80))
	if c.DropNodes(); c.node(first) != nil {
		t.Error("a dropped node is still cached")
	}
	if c.addNode(second, make([]byte, 80)); c.node(second) == nil {
		t.Error("a dropped node still counts against the limit")
	}
}

// A node costs its capacity, once, for as long as it is cached.
func TestCachedNodesFillTheirLimit(t *testing.T) {
	c, owner := NewCache(1<<20, 100), &treeFiles{}
	defer c.Close()
	add := func(offsets ...uint32) {
		for _, offset := range offsets {
			c.addNode(nodeKey{owner, rowstore.Address{Offset: offset}}, make([]byte, 1, 25))
		}
	}
	check := func(when string, nodes int) {
		t.Helper()
		if len(c.nodes) != nodes || c.size != int64(25*nodes) {
			t.Fatalf("%s: %d nodes count as %d bytes, want %d of 25 bytes each", when, len(c.nodes), c.size, nodes)
		}
	}
	add(0, 1, 1)
	check("after adding a node twice", 2)
	c.evictNodes(owner, []rowstore.Address{{Offset: 1}, {Offset: 9}})
	check("after evicting a cached node and an absent one", 1)
	add(1, 2, 3)
	check("at the limit", 4)
	add(4, 5)
	check("beyond the limit", 4)
}
