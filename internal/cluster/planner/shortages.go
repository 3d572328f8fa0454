package planner

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// maxHeirs bounds the groups that one plan examines for the data of a group that is to be emptied.
const maxHeirs = 256

// sizeMargin is the part of a disk's size by which its recorded size may be too low while copies wait.
const sizeMargin = 32

// failedSearches keeps a plan cheap when there is no room, because each search then examines the whole cluster.
// After some have failed, the plan tries only smaller groups, so large ones that fit nowhere hold up no others.
type failedSearches struct {
	left     int
	smallest int64 // bytes of the smallest group among them
}

func (c *cluster) newFailedSearches() failedSearches {
	const least, examinedNodes = 16, 1 << 18
	return failedSearches{left: max(least, examinedNodes/len(c.nodes)), smallest: 1<<63 - 1}
}

func (f *failedSearches) ruleOut(g *group) bool {
	return f.left <= 0 && g.peak() >= f.smallest-f.smallest/8
}

func (f *failedSearches) add(g *group) {
	f.left--
	f.smallest = min(f.smallest, g.peak())
}

// missing returns by how much a node's disk is too small for more bytes.
func (n *node) missing(bytes int64) int64 {
	disk := n.capacity.Disk
	if n.hasRoom(bytes) {
		return 0
	}
	// A level of Tight may be due to the log or to other files, and ends only well below its start.
	size := directory.Scale(max(n.peak(), disk.Bytes*disk.Level.Percent()/100)+bytes, 100, directory.Tight.Percent())
	if disk.Level >= directory.Tight {
		size += size / 8
	}
	return max(size+size/sizeMargin-disk.Bytes, 1)
}

// await notes that so many bytes of a group wait for the disks of some nodes.
func (g *group) await(bytes int64, nodes ...*node) {
	for _, n := range nodes {
		n.awaited, n.unsure = n.awaited+max(bytes, 1), n.unsure || g.outdated
	}
}

// awaitSeats notes the nodes that would get the seats that a group still needs, if they had room.
func (c *cluster) awaitSeats(g *group) {
	type candidate struct {
		*node
		lacks int64
	}
	staying := slices.DeleteFunc(slices.Clone(g.members), g.mustLose)
	var roomy int
	var tight []candidate
	for _, n := range c.nodes {
		switch {
		case len(staying)+roomy >= c.size:
			return
		case !g.suits(n) || slices.Contains(g.members, n):
		case n.hasRoomFor(g):
			roomy++
		default:
			tight = append(tight, candidate{n, n.missing(n.awaited + g.peak())})
		}
	}
	needed := c.size - len(staying) - roomy
	if needed > len(tight) { // it cannot grow anyway
		needed = min(len(g.members)-len(staying), len(tight))
	}
	slices.SortFunc(tight, func(a, b candidate) int { return cmp.Or(cmp.Compare(a.lacks, b.lacks), cmp.Compare(a.ID, b.ID)) })
	for _, x := range tight[:max(needed, 0)] {
		g.await(g.peak(), x.node)
	}
}

// heirs returns the groups that could take over the data of one that is to be emptied, if they had room.
func (c *cluster) heirs() (heirs []*group) {
	for _, g := range c.groups {
		if g.counted && g.available && g.row != nil && len(g.row.Ranges) < directory.MaxRanges {
			heirs = append(heirs, g)
		}
	}
	slices.SortFunc(heirs, lightestFirst)
	return heirs[:min(len(heirs), maxHeirs)]
}

// findStuck marks the groups that are to be emptied and cannot go on for lack of room.
func (c *cluster) findStuck() {
	if !c.sized || !c.rebalance {
		return
	}
	if !slices.ContainsFunc(c.groups, func(g *group) bool { return !g.counted && g.reported > 0 }) {
		return
	}
	heirs, failed := c.heirs(), c.newFailedSearches()
	for _, g := range c.groups {
		if g.counted || !g.available || g.outdated || g.row.Busy() || g.reported == 0 || len(heirs) == 0 || failed.ruleOut(g) {
			continue
		}
		ranges := movable(g, g.weight, directory.MaxMoveRanges)
		g.stuck = ranges != nil && !slices.ContainsFunc(heirs, func(heir *group) bool { return c.takesFrom(g, heir, ranges) })
		if g.stuck {
			failed.add(g)
		}
	}
}

func (c *cluster) takesFrom(source, heir *group, ranges directory.Ranges) bool {
	return heir.hasRoom(0) && len(c.fitting(source, heir, ranges)) > 0
}

// awaitHeirs notes, for each stuck group, the nodes of the heir that lacks the least.
func (c *cluster) awaitHeirs() {
	for _, g := range c.groups {
		if !g.stuck {
			continue
		}
		var best []*node
		var least int64
		for _, heir := range c.heirs() {
			var sum int64
			obstacles := c.obstacles(heir, g.reported, true)
			for _, n := range obstacles {
				sum += n.missing(n.awaited + g.reported)
			}
			if len(obstacles) > 0 && (best == nil || sum < least) {
				best, least = obstacles, sum
			}
		}
		g.await(g.reported, best...)
	}
}

// startWaitingMoves starts the operators' moves that fit. It reports whether any is obsolete.
func (c *cluster) startWaitingMoves(s *directory.Snapshot, now int64) (obsolete bool) {
	find := func(id uint64) *group {
		at := slices.IndexFunc(c.groups, func(g *group) bool { return g.row != nil && g.row.ID == id })
		if at < 0 {
			return nil
		}
		return c.groups[at]
	}
	idle := func(g *group) bool { return g != nil && g.available && !g.row.Busy() && !g.moving }
	for _, x := range s.Waiting.Moves {
		owner := s.Owner(x.Keyspace)
		if x.Obsolete(owner, s.Group(x.Target)) {
			obsolete = true
			continue
		}
		source, target, start := find(owner.ID), find(x.Target), x.Start(owner.ID)
		if !idle(source) || !idle(target) || !target.counted && !target.first {
			continue
		}
		bytes := source.bytesIn(start.Ranges)
		if obstacles := c.obstacles(target, bytes, true); len(obstacles) > 0 {
			source.await(bytes, obstacles...)
			continue
		}
		if !source.outdated && !target.outdated && now >= s.Head.HoldUntil && !s.Restore.HoldsChanges() && c.fits(1) {
			c.plan = append(c.plan, start)
			source.moving, target.moving, target.incoming = true, true, target.incoming+bytes
			c.running++
		}
	}
	return obsolete
}

// recordShortages tells the directory for which disks copies wait. Of a node whose account is about to
// change, it repeats what the directory has.
func (c *cluster) recordShortages(s *directory.Snapshot, obsolete bool) {
	if !c.sized {
		return
	}
	c.awaitHeirs()
	var all []directory.Shortage
	known, changed := s.Waiting.Shortages, obsolete
	for _, n := range c.nodes {
		var old int64
		if len(known) > 0 && known[0].Node == n.ID {
			old, known = known[0].Bytes, known[1:]
		}
		missing := old
		switch {
		case n.awaited == 0, len(all) == directory.MaxShortages:
			missing = 0
		case n.unsure || slices.ContainsFunc(n.holds, (*group).changing):
			c.postponed = true
		default:
			missing = n.missing(n.awaited)
		}
		if missing > 0 {
			all = append(all, directory.Shortage{Node: n.ID, Bytes: missing})
		}
		changed = changed || missing > old || missing < old-old/8 || missing == 0 && old != 0 // every change of the row is sent to all nodes
	}
	if changed {
		c.plan = append(c.plan, &directory.SetShortages{Shortages: all})
	}
}

// changing reports whether what a group stores, or where, is about to change.
func (g *group) changing() bool {
	return g.outdated || g.edited || g.moving || g.available && (g.row.Busy() || g.row.Resizing())
}
