package planner

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// level orders nodes by how far they are from their quota. It is the number of seats if all quotas are equal.
func (n *node) level() int { return len(n.seats) + n.handicap }

// setQuotas gives the present nodes the seats of their capacities, but no more than there are
// groups. It returns the sum, and what every level is raised by.
func (c *cluster) setQuotas(present []*node) (seats, raised int) {
	most := directory.MaxSeats
	if len(present) <= c.size {
		most = seatsPerNode
	}
	for {
		seats, raised = 0, 0
		for _, n := range present {
			n.quota = min(n.capacity.Seats(), most)
			seats, raised = seats+n.quota, max(raised, n.quota-seatsPerNode)
		}
		if most = max(seats/c.size, seatsPerNode); seatsPerNode+raised <= most {
			break
		}
	}
	for _, n := range c.nodes {
		n.handicap = seatsPerNode + raised - n.quota
	}
	return seats, raised
}

func (n *node) full() bool { return n.capacity.Disk.Level == directory.Full }

// willHaveRoom is hasRoom for the time when all changes have finished.
func (n *node) willHaveRoom(bytes int64) bool {
	disk := n.capacity.Disk
	if disk.Level >= directory.Tight || disk.Bytes == 0 || bytes == 0 {
		return disk.Level < directory.Tight
	}
	return n.bytes()+n.outgoing+bytes <= disk.Bytes*directory.Tight.Percent()/100
}

// bytes is what the node will store, as far as its groups have reported, with the copies of their splits.
func (n *node) bytes() (sum int64) {
	for _, g := range n.seats {
		sum += g.bytes()
	}
	return sum
}

func (g *group) bytes() int64 { return g.usage.Bytes + g.copies }

// HeldBack reports whether a node, whose disk has room again after being full, gets only seats that a group needs
// and no other node can take. That lasts until its account of the disk has stood for a while.
//
// A node that alternated its accounts would otherwise start a copy every minute. The wait is the square of the number
// of changes in seconds, so it is short for a correct node. At evict-after, such a lie achieves no more than silence.
func HeldBack(s *directory.Snapshot, id int, now int64) bool {
	return waitsAfterFullDisk(s, id, now, 0)
}

// ordinaryChanges is more changes than a disk causes by filling up and emptying twice. Only further ones make a repair wait too.
const ordinaryChanges = 32

func waitsAfterFullDisk(s *directory.Snapshot, id int, now, excused int64) bool {
	x := s.Capacity(id)
	changes := max(int64(min(x.Changes, 1<<20))-excused, 0)
	return x.Limited && x.Disk.Level < directory.Tight && !elapsed(x.DiskAt, min(changes*changes*1000, s.Policy.Settings.EvictAfter), now)
}

// elapsed is also true if the agreed time has been set back.
func elapsed(since, pause, now int64) bool { return now < since || now-since >= pause }

// shedsSeat reports whether a node should give up a seat now, because its disk has been full for evict-after.
// The directory lowers the limit at that pace, but an earlier full disk may have left it below the node's seats.
func (n *node) shedsSeat(s *directory.Snapshot, now int64) bool {
	x := n.capacity
	return n.full() && x.Limited && len(n.seats) > x.Limit && (x.LimitAt > x.DiskAt || elapsed(x.LimitAt, s.Policy.Settings.EvictAfter, now)) &&
		!slices.ContainsFunc(n.Groups, func(id uint64) bool { return s.Groups[id].Replaces(n.ID) })
}

// vouches reports whether f+1 members match, of whom one is correct.
func (g *group) vouches(match func(*node) bool) bool {
	return count(g.members, match) >= quorum.Size(len(g.members)).Weak()
}

// hasRoom reports whether a group may receive more bytes.
func (g *group) hasRoom(bytes int64) bool {
	return !g.vouches(func(n *node) bool { return !n.hasRoom(bytes) })
}

// relieveDisks replaces the full members of groups that are about to refuse writes, and takes
// one seat at a time from other full nodes.
func (c *cluster) relieveDisks(s *directory.Snapshot, now int64) {
	for _, g := range c.groups {
		if !g.available || g.row.Resizing() || g.row.Status.Number == 0 || !g.counted && !g.first || !g.vouches((*node).full) {
			continue
		}
		for _, n := range slices.Clone(g.members) {
			if !n.full() || !g.edited && !c.mayStart(1) {
				continue
			}
			others := without(g.members, n)
			if joiner := c.pool.best(g, others); joiner != nil {
				c.replace(g, n, c.sparingHost(g, others, joiner))
			}
		}
	}
	for _, n := range c.nodes {
		if n.shedsSeat(s, now) && c.mayStart(1) {
			c.transferSeat(n, len(c.pool.bySeats))
		}
	}
}
