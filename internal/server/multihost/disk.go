package multihost

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// logBytes is the default of Options.LogBytes.
	logBytes = 64 << 20
	// levelMargin is how many percent a disk must fall below a level to leave it.
	levelMargin = 5
	// declarationHold is how long a declaration stands before one of no higher level replaces it.
	// Each costs group 0 a statement, and a faulty node could send each member ever new ones.
	declarationHold = 10 * second
	// sizeHold is how long a new size must last before a node declares it. Free space
	// changes at once, and the count of the stored bytes follows a moment later.
	sizeHold = 10 * second
)

// disks is a node's part in telling the directory how full disks are.
type disks struct {
	*env

	declare backoff
	trend   int           // the sign of the present size minus the recorded one, if that is worth declaring
	since   message.Ticks // of trend, or of the last jump within it
	first   int64         // the size at that time
	// In group 0: what nodes have declared and the directory lacks. One entry per node ID.
	declared map[int]declaration
}

type declaration struct {
	disk  directory.Disk
	until message.Ticks
}

// diskUse is what a disk holds, and how much more it has room for.
type diskUse struct{ stored, log, room int64 }

// percent compares the two, and not used with free space: a large disk that is mostly filled with
// other files may have ample room.
func (u diskUse) percent() int64 { return directory.Scale(u.stored+u.log, 100, u.stored+u.log+u.room) }

// precision says when a node declares a new size: if it has fallen or risen by more than one part in so many.
// The size is rounded down to some binary digits, so that repeated accounts are equal.
type precision struct {
	fall, rise int64
	digits     int
}

var (
	// A copy that fills the recorded size to directory.Tight must leave the true one below directory.Full.
	forCopies = precision{fall: 16, rise: 4, digits: 4}
	// While copies wait, the operator may add just what was missing.
	forShortages = precision{fall: 16, rise: 64, digits: 8}
)

// precisionOf returns what the planner needs of a node. In a large cluster, a shortage concerns only the nodes that it names.
func precisionOf(s *directory.Snapshot, id int) precision {
	names := func(x directory.Shortage) bool { return x.Node == id || len(s.Nodes) <= directory.MaxShortages }
	if slices.ContainsFunc(s.Waiting.Shortages, names) {
		return forShortages
	}
	return forCopies
}

// describeDisk returns the account of a disk. Small changes leave the recorded account.
func describeDisk(u diskUse, recorded directory.Disk, measured bool, p precision) directory.Disk {
	x, percent := directory.Disk{Bytes: recorded.Bytes}, u.percent()
	for level := directory.Fair; level <= directory.Full; level++ {
		if percent >= level.Percent() || level <= recorded.Level && percent >= level.Percent()-levelMargin {
			x.Level = level
		}
	}
	size := min(max(u.stored+u.room, 1), directory.MaxFigure*directory.MaxSeats)
	if measured && (size-x.Bytes > x.Bytes/p.rise || x.Bytes-size > x.Bytes/p.fall) {
		coarse := max(0, bits.Len64(uint64(size))-p.digits)
		x.Bytes = size >> coarse << coarse
	}
	return x
}

// declareDisk tells group 0 of this node's disk, which holds so many bytes of data, while that would change the directory.
// One group without a spare node needs it only for splits, which the planner orders with or after
// its first directory.Balance.
func (d *disks) declareDisk(stored int64) {
	if d.o.Room == nil {
		return
	}
	room, known := d.o.Room()
	use := diskUse{stored, cmp.Or(d.o.LogBytes, logBytes), room}
	d.tight = known && use.percent() >= directory.Full.Percent()
	if len(d.dir.Nodes) <= d.dir.Head.GroupSize && d.dir.Balance == nil {
		return
	}
	self, awaited := d.dir.NodeOf(d.key), len(d.dir.Waiting.Shortages) > 0
	if self == nil || self.Key != d.key || !known {
		return
	}
	row := d.dir.Capacity(self.ID)
	// A level without a size would keep the size out of the directory for a minute, in which copies could start.
	measured := d.dir.Balance != nil || use.percent() >= directory.Fair.Percent()
	disk := describeDisk(use, row.Disk, measured, precisionOf(d.dir.Snapshot, self.ID))
	if !d.sizeHasLasted(disk, row.Disk) {
		disk.Bytes = row.Disk.Bytes
	}
	if _, changes := row.After(disk, self, &d.dir.Policy.Settings, d.clock.wall); !changes {
		d.declare = backoff{}
	} else if d.declare.due(&d.clock, 2*second) {
		d.out.multicast(d.dir.Epoch.Members, 0, &control.Disk{Disk: disk})
	}
	if row.Limited || row.Disk.Level != directory.Roomy || disk != row.Disk || awaited {
		d.clock.reached(d.clock.now + sampleLength) // space returns and pauses end without any event
	}
}

// sizeHasLasted reports whether a disk's size may replace the recorded one, which then stands for a minute.
// A lower size does not wait if the level rises, because that starts the minute too.
func (d *disks) sizeHasLasted(disk, recorded directory.Disk) bool {
	jumped := disk.Bytes-d.first > d.first/forCopies.fall
	if trend := cmp.Compare(disk.Bytes, recorded.Bytes); trend != d.trend || jumped {
		d.trend, d.since, d.first = trend, d.clock.now, disk.Bytes
	}
	return d.trend == 0 || recorded.Bytes == 0 || d.trend < 0 && disk.Level > recorded.Level || d.clock.reached(d.since+sizeHold)
}

// takesCopies reports whether this node's disk has room for the pages of a move, and for the state of a group that it is to join.
func (e *env) takesCopies() bool { return !e.full && !e.tight }

// fillsUp reports whether f+1 members of a group are close to refusing writes. The others would be enough to carry on a move.
func (e *env) fillsUp(id uint64) bool {
	g, full := e.dir.Group(id), 0
	if g == nil {
		return false
	}
	for _, member := range g.Seats.Nodes {
		if e.dir.Capacity(member).Disk.Level == directory.Full {
			full++
		}
	}
	return full >= g.Seats.Size().Weak()
}

// onDisk notes what a node has declared about itself. keeper says that this node is in group 0.
func (d *disks) onDisk(from auth.PublicKey, m *control.Disk, keeper bool) {
	node := d.dir.NodeOf(from)
	if node == nil || node.Key != from || !keeper {
		return
	}
	if d.declared == nil {
		d.declared = map[int]declaration{}
	}
	if old := d.declared[node.ID]; d.clock.now >= old.until || m.Disk.Level > old.disk.Level {
		d.declared[node.ID] = declaration{m.Disk, d.clock.now + declarationHold}
		d.clock.soon()
	}
}

// diskFacts returns the declarations that would change the directory. They expire, because a node
// withdraws one only by no longer repeating it.
func (d *disks) diskFacts() (all []control.Statement) {
	for _, id := range slices.Sorted(maps.Keys(d.declared)) {
		disk, expired := d.declared[id].disk, d.clock.now >= d.declared[id].until
		if row, changes := d.dir.Capacity(id).After(disk, d.dir.Node(id), &d.dir.Policy.Settings, d.clock.wall); changes && !expired {
			all = append(all, control.NewStatement(control.TopicDisk, uint64(id), row.Changes, codec.Encode(&disk)))
		} else {
			delete(d.declared, id)
		}
	}
	return all
}
