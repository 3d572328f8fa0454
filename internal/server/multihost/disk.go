package multihost

import (
	"maps"
	"math/bits"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/pbft"
)

const (
	// logBytes is what a node counts as used beside its data, because its log grows that much.
	logBytes = 64 << 20
	// levelMargin is how many percent a disk must fall below a level to leave it.
	levelMargin = 5
	// declarationHold is how long a declaration stands before one of no higher level replaces it.
	// Each costs group 0 a statement, and a faulty node could send each member ever new ones.
	declarationHold = 10 * second
)

// disks is a node's part in telling the directory how full disks are.
type disks struct {
	declare backoff
	// In group 0: what nodes have declared and the directory lacks. One entry per node ID.
	declared map[int]declaration
}

type declaration struct {
	disk  directory.Disk
	until pbft.Ticks
}

// describeDisk returns the account of a disk that holds so much data and has room for so much
// more. It compares the two, and not used with free space: a large disk that is mostly
// filled with other files may have ample room. Small changes leave the recorded account.
func describeDisk(stored, room int64, recorded directory.Disk, measured bool) directory.Disk {
	x, percent := directory.Disk{Bytes: recorded.Bytes}, directory.Scale(stored+logBytes, 100, stored+logBytes+room)
	for level := directory.Fair; level <= directory.Full; level++ {
		if percent >= level.Percent() || level <= recorded.Level && percent >= level.Percent()-levelMargin {
			x.Level = level
		}
	}
	size := min(max(stored+room, 1), directory.MaxFigure*directory.MaxSeats)
	if measured && max(size-x.Bytes, x.Bytes-size) > x.Bytes/4 {
		coarse := max(0, bits.Len64(uint64(size))-4) // so that repeated accounts are equal
		x.Bytes = size >> coarse << coarse
	}
	return x
}

// declareDisk tells group 0 of this node's disk while that would change the directory.
// One group without a spare node needs it only for splits, which the planner orders with or after
// its first directory.Balance.
func (n *Node) declareDisk() {
	if n.o.Room == nil || !protocol.Has(n.dir.Protocol(), protocol.Balancing) || len(n.dir.Nodes) <= n.dir.Head.GroupSize && n.dir.Balance == nil {
		return
	}
	self := n.dir.NodeOf(n.key)
	room, known := n.o.Room()
	if self == nil || self.Key != n.key || !known {
		return
	}
	var stored int64
	for r := range n.Replicas {
		stored += r.census.bytes
	}
	row := n.dir.Capacity(self.ID)
	disk := describeDisk(stored, room, row.Disk, n.dir.Balance != nil)
	if _, changes := row.After(disk, self, &n.dir.Policy.Settings, n.clock.wall); !changes {
		n.disks.declare = backoff{}
	} else if n.disks.declare.due(&n.clock, 2*second) {
		n.multicast(n.dir.Epoch.Members, 0, &control.Disk{Disk: disk})
	}
	if row.Limited || row.Disk.Level != directory.Roomy || disk != row.Disk {
		n.clock.reached(n.clock.now + sampleLength) // space returns and pauses end without any event
	}
}

// onDisk notes what a node has declared about itself.
func (n *Node) onDisk(from auth.PublicKey, m *control.Disk) {
	node := n.dir.NodeOf(from)
	if node == nil || node.Key != from || !protocol.Has(n.dir.Protocol(), protocol.Balancing) || n.Replica(0) == nil {
		return
	}
	if n.disks.declared == nil {
		n.disks.declared = map[int]declaration{}
	}
	if old := n.disks.declared[node.ID]; n.clock.now >= old.until || m.Disk.Level > old.disk.Level {
		n.disks.declared[node.ID] = declaration{m.Disk, n.clock.now + declarationHold}
		n.clock.soon()
	}
}

// diskFacts returns the declarations that would change the directory.
func (n *Node) diskFacts() (all []control.Statement) {
	for _, id := range slices.Sorted(maps.Keys(n.disks.declared)) {
		disk := n.disks.declared[id].disk
		if row, changes := n.dir.Capacity(id).After(disk, n.dir.Node(id), &n.dir.Policy.Settings, n.clock.wall); changes {
			all = append(all, control.NewStatement(control.TopicDisk, uint64(id), row.Changes, codec.Encode(&disk)))
		} else {
			delete(n.disks.declared, id)
		}
	}
	return all
}
