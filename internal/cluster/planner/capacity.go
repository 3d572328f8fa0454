package planner

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/quorum"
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

// hasRoom reports whether a node's disk would stay below directory.Tight with more bytes.
func (n *node) hasRoom(bytes int64) bool {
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

// takesSeat reports whether a node's disk allows it another group of some size.
func (n *node) takesSeat(bytes int64) bool {
	return n.hasRoom(bytes) && (!n.capacity.Limited || len(n.seats) < n.capacity.Limit)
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
// from other nodes the seats above their limits.
func (c *cluster) relieveDisks() {
	for _, g := range c.groups {
		if !g.available || g.row.Resizing() || g.row.Status.Number == 0 || !g.counted && !g.first || !g.vouches((*node).full) {
			continue
		}
		for _, n := range slices.Clone(g.members) {
			if !n.full() || !g.edited && !c.mayStart(1) {
				continue
			}
			if joiner := c.pool.best(g, without(g.members, n)); joiner != nil {
				c.replace(g, n, joiner)
			}
		}
	}
	for _, n := range c.nodes {
		if n.capacity.Limited && len(n.seats) > n.capacity.Limit && c.mayStart(1) {
			c.transferSeat(n, len(c.pool.bySeats))
		}
	}
}
