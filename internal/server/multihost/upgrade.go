package multihost

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// upgrader is a node's part in an upgrade from protocol 2 or later.
type upgrader struct {
	declare backoff
	// In group 0: what nodes have declared and the directory lacks. One entry per node ID.
	declared map[int]directory.Support
}

// declareSupport marks the data directory for the last upgrade, and only then tells group 0.
func (n *Node) declareSupport() {
	self := n.dir.NodeOf(n.key)
	if self == nil || self.Key != n.key || self.State == directory.Removed || n.dir.Supports(self) {
		n.upgrader.declare = backoff{}
		return
	}
	if n.upgrader.declare.due(&n.clock, second) && n.o.Require(n.dir.Upgrade.Upgrade) {
		n.multicast(n.dir.Epoch.Members, 0, &control.Support{Upgrade: *n.dir.Upgrade})
	}
}

// onSupport notes what a node has declared about itself.
func (n *Node) onSupport(from auth.PublicKey, m *control.Support) {
	node := n.dir.NodeOf(from)
	if node == nil || node.Key != from || n.dir.Supports(node) || m.Upgrade.Upgrade != n.dir.Upgrade.Upgrade || n.Replica(0) == nil {
		return
	}
	if n.upgrader.declared == nil {
		n.upgrader.declared = map[int]directory.Support{}
	}
	n.upgrader.declared[node.ID] = directory.Support{Key: from, Version: m.Version}
	n.clock.soon()
}

// upgradeFacts returns what a member of group 0 can state about the last upgrade.
func (n *Node) upgradeFacts() (all []control.Statement) {
	declared := n.upgrader.declared
	for _, id := range slices.Sorted(maps.Keys(declared)) {
		if x, node := declared[id], n.dir.Node(id); x.Key != node.Key || n.dir.Supports(node) {
			delete(declared, id)
		} else {
			all = append(all, control.NewStatement(control.TopicSupport, uint64(id), uint64(x.Version), x.Key[:]))
		}
	}
	if n.dir.Upgrading() && len(n.dir.UpgradeBlockers()) == 0 {
		all = append(all, control.NewStatement(control.TopicActivate, 0, uint64(n.dir.Upgrade.Version), nil))
	}
	return all
}
