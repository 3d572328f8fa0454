package node

import (
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// nodeIndex finds the nodes of a directory by their current and former keys.
type nodeIndex struct {
	nodes []*directory.Node
	ids   map[auth.PublicKey]int
}

// set takes the nodes of another version, and indexes only those that have changed.
func (x *nodeIndex) set(nodes []*directory.Node) {
	if len(nodes) == len(x.nodes) && len(nodes) > 0 && &nodes[0] == &x.nodes[0] {
		return
	}
	if x.ids == nil {
		x.ids = map[auth.PublicKey]int{}
	}
	keysOf := func(n *directory.Node) []auth.PublicKey { return append(slices.Clip(n.Former), n.Key) }
	for id, old := range x.nodes {
		if id >= len(nodes) || nodes[id] != old {
			for _, key := range keysOf(old) {
				delete(x.ids, key)
			}
		}
	}
	for id, n := range nodes {
		if id >= len(x.nodes) || x.nodes[id] != n {
			for _, key := range keysOf(n) {
				x.ids[key] = id
			}
		}
	}
	x.nodes = nodes
}

// find returns the node that has or recently had a key, or nil.
func (x *nodeIndex) find(key auth.PublicKey) *directory.Node {
	if id, ok := x.ids[key]; ok {
		return x.nodes[id]
	}
	return nil
}

// allowList says whom a directory lets connect. The zero value lists nobody.
type allowList struct {
	dir   *directory.Snapshot
	nodes nodeIndex
}

func (a *allowList) set(dir *directory.Snapshot) {
	a.dir = dir
	a.nodes.set(dir.Nodes)
}

// runsCluster reports whether a key is an operator's, or the current key of a node that was not removed.
func (a *allowList) runsCluster(key auth.PublicKey) bool {
	if node := a.nodes.find(key); node != nil {
		return node.Key == key && node.State != directory.Removed && !node.Destroyed()
	}
	return a.dir != nil && a.dir.Head.IsOperator(key)
}

// retired reports whether a key may connect only because a node once had it. The caller has excluded the members.
func (a *allowList) retired(key auth.PublicKey) bool {
	if a.dir == nil || a.runsCluster(key) {
		return false
	}
	return a.dir.Policy.Client(key) == nil
}

// seated reports whether a key of a node is a member of one of that node's groups.
func (a *allowList) seated(node *directory.Node, key auth.PublicKey) bool {
	return slices.ContainsFunc(node.Groups, func(id uint64) bool { return a.dir.Groups[id].Seats.Of(key) >= 0 })
}

// check reports whether a key may connect, and whether the directory decides that.
func (a *allowList) check(key auth.PublicKey) (allowed, listed bool) {
	if a.dir == nil {
		return false, false
	}
	node := a.nodes.find(key)
	if node == nil {
		listed = a.dir.Policy.Client(key) != nil || a.dir.Head.IsOperator(key)
		return listed, listed
	}
	recent := time.Since(time.UnixMilli(node.KeySince)) < retiredKeyGrace
	switch {
	case node.Key != key || node.Destroyed():
		return recent || a.seated(node, key), true
	case a.dir.Version == 0 && slices.Contains(node.Groups, 0):
		return false, false // peers.admit decides
	}
	return recent || node.State != directory.Removed, true
}
