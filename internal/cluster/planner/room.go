package planner

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// This file keeps copies from filling disks.
//
// The rest of the planner looks at the cluster as it will be. A disk, however, must also hold what is on its
// way out: a replica stays until its successor is ready, and a keyspace until its move has ended. So each node
// has an account of the most that it can come to store, and every copy must fit into that:
//
//  1. The account has the reported bytes of each group in which the node has or will get a seat, and of the
//     moves into those groups. A copy is entered when it is planned, so copies to one node add up.
//  2. A move outdates the reports of its groups. Until they report again, a node counts as being at the top
//     of its disk level. Nothing is copied from those groups meanwhile, not even for a repair, and nothing into them.
//  3. A node has room for a copy if its account then stays below directory.Tight. The rest of the disk is for
//     data that is written meanwhile. If that is not enough, the copy is cancelled at directory.Full.
//  4. A move needs room on every member of its target. It does without a member that is down or convicted, and
//     a move for balance without one that is full, because those lose their seats in time. But it never leaves
//     f+1 members of any group without room, which would make that group refuse writes.
//
// For example, a node has a disk of 100 GB and stores 50. It takes a replica of 20 GB. A second one of that size
// waits, although the node is about to give up 30 GB, and starts when it has done so.
//
// A lie about a disk cannot keep a node in its groups: while a group cannot be emptied, its seats are replaced one by one.

// account is a node's part in that.
type account struct {
	sized   bool     // see cluster.sized
	holds   []*group // in which it has or will get a seat, or has yet to give one up
	awaited int64    // bytes of the copies that wait for its disk
	unsure  bool     // a copy to it waits for a report
}

// volume is a group's part in it.
type volume struct {
	reported int64 // by its last report, whatever this plan moves
	incoming int64 // by the moves that are under way or planned
	outdated bool  // a move has changed what it holds, and a new report is expected
	stuck    bool  // it is to be emptied, and no group has room for its next keyspaces
}

// openAccounts follows readReports.
func (c *cluster) openAccounts(s *directory.Snapshot) {
	if c.sized = s.Loads != nil; !c.sized {
		return
	}
	for _, g := range c.groups {
		g.reported = g.usage.Bytes
		g.outdated = g.available && len(g.row.Ranges) > 0 && (g.report == nil || g.report.Basis.Served != g.row.Ranges.Digest())
		for _, n := range c.lookup(g.row.Involved()) {
			n.holds = append(n.holds, g)
		}
	}
	for _, n := range c.nodes {
		n.sized = true
	}
	for _, source := range c.groups {
		m := &source.row.Orders.Move
		if m.Number == 0 || m.Source != source.row.ID {
			continue
		}
		target := c.group(m.Target)
		target.incoming = source.bytesIn(m.Ranges)
		if source.available && target.available && (source.outdated || m.Stage == directory.Moved) { // its report may lack rows that it still has
			source.outdated, target.outdated = true, true
		}
	}
}

// bytesIn returns the reported bytes of some ranges. A piece that is partly in them counts in full.
func (g *group) bytesIn(ranges directory.Ranges) (bytes int64) {
	if g.report == nil {
		return 0
	}
	for _, p := range g.report.Pieces {
		if overlaps(p.Range, ranges) {
			bytes += p.Bytes
		}
	}
	return bytes
}

func overlaps(a directory.Range, ranges directory.Ranges) bool {
	return slices.ContainsFunc(ranges, func(b directory.Range) bool { return a.Lo < b.Hi && b.Lo < a.Hi })
}

// peak is the most that a replica of the group can come to store.
func (g *group) peak() int64 { return g.reported + g.incoming + g.copies }

// peak is the node's account.
func (n *node) peak() int64 {
	var stored, coming int64
	for _, g := range n.holds {
		if g.seated(n) {
			stored, coming = stored+g.reported, coming+g.peak()-g.reported
		} else {
			coming += g.peak()
		}
	}
	if disk := n.capacity.Disk; n.awaitsReport() {
		stored = max(stored, disk.Bytes*min(disk.Level+1, directory.Full).Percent()/100)
	}
	return stored + coming
}

func (n *node) awaitsReport() bool {
	return slices.ContainsFunc(n.holds, func(g *group) bool { return g.outdated })
}

// hasRoom reports whether a node's disk would stay below directory.Tight with more bytes.
func (n *node) hasRoom(bytes int64) bool {
	disk := n.capacity.Disk
	if !n.sized || disk.Level >= directory.Tight || disk.Bytes == 0 || bytes == 0 {
		return n.willHaveRoom(bytes)
	}
	return n.peak()+bytes <= disk.Bytes*directory.Tight.Percent()/100
}

// hasRoomFor reports whether a node can store a replica of a group.
func (n *node) hasRoomFor(g *group) bool {
	switch {
	case !n.sized:
		return n.hasRoom(g.usage.Bytes)
	case slices.Contains(n.holds, g):
		return n.hasRoom(0)
	}
	return n.hasRoom(g.peak()) && (!g.outdated || n.capacity.Disk.Bytes == 0)
}

// takers returns the nodes that would store what is moved into a group.
func (c *cluster) takers(g *group) []*node {
	if g.row == nil {
		return g.members
	}
	return append(without(c.lookup(g.row.Involved()), g.members...), g.members...)
}

// crowds reports whether a node would be one of f+1 members of some group that lack room, once takers have more bytes.
func (c *cluster) crowds(n *node, takers []*node, bytes int64) bool {
	lacksRoom := func(m *node) bool { return !m.hasRoom(1) || slices.Contains(takers, m) && !m.hasRoom(bytes) }
	return slices.ContainsFunc(n.holds, func(g *group) bool { return g.anyQuorumHas(c, lacksRoom) })
}

// anyQuorumHas is vouches for the present members of a group and for its future ones.
func (g *group) anyQuorumHas(c *cluster, match func(*node) bool) bool {
	return g.vouches(match) || g.row != nil && count(c.lookup(g.row.Seats.Nodes), match) >= g.row.Seats.Size().Weak()
}

// obstacles returns the nodes whose disks keep some bytes out of a group. needed says that the move is not optional.
func (c *cluster) obstacles(target *group, bytes int64, needed bool) []*node {
	takers := c.takers(target)
	return slices.DeleteFunc(slices.Clone(takers), func(n *node) bool {
		losesSeats := n.convicted || !n.up() || !needed && n.full()
		return bytes == 0 || n.hasRoom(bytes) || losesSeats && !c.crowds(n, takers, bytes)
	})
}

// takesPiece reports whether a transfer for the sake of balance has room for more bytes.
func (c *cluster) takesPiece(t *transfer, bytes int64) bool {
	if !c.sized {
		return t.target.hasRoom(bytes)
	}
	return t.target.hasRoom(0) && len(c.obstacles(t.target, t.bytes+bytes, false)) == 0
}

// overflows reports whether a move into a group is about to make some group refuse writes.
func (c *cluster) overflows(target *group) bool {
	return c.sized && target.incoming > 0 && slices.ContainsFunc(c.takers(target), func(n *node) bool {
		return n.full() && slices.ContainsFunc(n.holds, func(g *group) bool { return g.anyQuorumHas(c, (*node).full) })
	})
}

// hasKnownDisk reports whether a node that would store a group's data has said how large its disk is.
func (c *cluster) hasKnownDisk(g *group) bool {
	return slices.ContainsFunc(c.takers(g), func(n *node) bool { return n.capacity.Disk.Bytes != 0 })
}

// fitting returns the highest of some ranges of a source, as far as a target has room for them.
func (c *cluster) fitting(source, target *group, ranges directory.Ranges) directory.Ranges {
	if !c.sized || !c.hasKnownDisk(target) {
		return ranges
	}
	if source.outdated || source.report == nil {
		return nil
	}
	var bytes int64
	for _, p := range slices.Backward(source.report.Pieces) {
		if !overlaps(p.Range, ranges) {
			continue
		}
		if len(c.obstacles(target, bytes+p.Bytes, true)) == 0 {
			bytes += p.Bytes
			continue
		}
		if bytes == 0 { // unused hash space would only make the target look heavy
			return nil
		}
		return ranges.Without(directory.Ranges{{Lo: 0, Hi: p.Hi}})
	}
	return ranges
}
