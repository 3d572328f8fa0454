package multihost

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// upgrader is a node's part in an upgrade.
type upgrader struct {
	*env

	declare backoff
	// In group 0: what nodes have declared and the directory lacks. One entry per node ID.
	declared map[int]directory.Support
}

// declareSupport marks the data directory for the last upgrade, and only then tells group 0.
func (u *upgrader) declareSupport() {
	self := u.dir.NodeOf(u.key)
	if self == nil || self.Key != u.key || self.State == directory.Removed || u.dir.Supports(self) {
		u.declare = backoff{}
		return
	}
	if u.declare.due(&u.clock, second) && u.o.Require(u.dir.Upgrade.Upgrade) {
		u.out.multicast(u.dir.Epoch.Members, 0, &control.Support{Upgrade: *u.dir.Upgrade})
	}
}

// onSupport notes what a node has declared about itself. keeper says that this node is in group 0.
func (u *upgrader) onSupport(from auth.PublicKey, m *control.Support, keeper bool) {
	node := u.dir.NodeOf(from)
	if node == nil || node.Key != from || u.dir.Supports(node) || m.Upgrade.Upgrade != u.dir.Upgrade.Upgrade || !keeper {
		return
	}
	if u.declared == nil {
		u.declared = map[int]directory.Support{}
	}
	u.declared[node.ID] = directory.Support{Key: from, Version: m.Version, Machine: m.Machine}
	u.clock.soon()
}

// upgradeFacts returns what a member of group 0 can state about the last upgrade.
func (u *upgrader) upgradeFacts() (all []control.Statement) {
	declared := u.declared
	for _, id := range slices.Sorted(maps.Keys(declared)) {
		if x, node := declared[id], u.dir.Node(id); x.Key != node.Key || u.dir.Supports(node) {
			delete(declared, id)
		} else {
			all = append(all, control.NewStatement(control.TopicSupport, uint64(id), x.Number(), x.Key[:]))
		}
	}
	if u.dir.Upgrading() && len(u.dir.UpgradeBlockers()) == 0 {
		all = append(all, control.NewStatement(control.TopicActivate, 0, u.dir.Upgrade.Number(), nil))
	}
	return all
}
