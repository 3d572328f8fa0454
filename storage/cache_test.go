package storage

import "testing"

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
