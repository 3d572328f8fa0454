package planner

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Sizes of shards, as parts of a mean group.
const (
	leafParts     = 4  // what a split for balance aims at
	smallestParts = 8  // what never splits for balance
	hottestParts  = 16 // load splits no table into more equal parts than so many for each group
)

// ampleSpace is the positions with which a group finds the name of a new shard in about four slots.
const ampleSpace = directory.Space >> 14

// figure returns bytes for 0 and load for 1.
func figure(u directory.Usage, i int) int64 { return [...]int64{u.Bytes, u.Load}[i] }

// cancelSplits ends the splits that are filling their groups' disks.
func (c *cluster) cancelSplits() {
	for _, g := range c.groups {
		if s, running := g.row.Splitting(); running && !s.Cancelled() && g.available && g.vouches((*node).full) && c.fits(1) {
			c.plan = append(c.plan, &directory.CancelSplit{Group: g.row.ID, Task: g.row.Orders.Task.Number})
		}
	}
}

// onlySplits reports whether nothing but a split has outdated a group's report. Its totals then hold.
func (g *group) onlySplits() bool {
	if g.row == nil || g.report == nil || g.row.Orders.Move.Number != 0 || g.report.Basis.Task+1 != g.row.Orders.Task.Number {
		return false
	}
	_, split := g.row.Orders.Task.Split()
	return split && g.report.Basis.Served == g.row.Ranges.Digest()
}

// free reports whether a group can start a move or a split on the strength of its own report.
func (g *group) free() bool {
	return g.available && g.counted && !g.moving && g.known() && g.weight == int64(g.row.Ranges.Size())
}

func (g *group) hasShards() bool {
	return g.report != nil && len(g.report.Shards) > 0 && g.row != nil && len(g.row.Ranges) > 0
}

// overloaded returns the figures, among those that count, in which a member is above the tolerance or the group is bulky.
func (g *group) overloaded(s *scale, counted figures) figures {
	return figures{g.bulky(s, 0) || judge(g.members, true, s.tolerance, figures{counted[0], false}).excess > 0, judge(g.members, true, s.tolerance, figures{false, counted[1]}).excess > 0}
}

// halvings returns how often an amount must be halved to be at most a target, within one split.
func halvings(amount, target int64) (levels uint8) {
	for ; amount > target && levels < directory.MaxSplitLevels; levels++ {
		amount /= 2
	}
	return levels
}

// splitOf says how a shard should split, if at all: for its size, or because it has more than a
// bound in a figure that counts.
func (c *cluster) splitOf(x *directory.Shard, s *scale, counted figures, bound [2]int64) directory.SplitShard {
	best := directory.SplitShard{Key: x.Key, Levels: halvings(x.SplitBytes(), s.shardLimit), Finding: directory.ShardTooLarge}
	for i, amount := range [...]int64{x.SplitBytes(), x.Load} {
		least := figure(s.splitFloor, i)
		if !counted[i] || amount <= max(bound[i], least) {
			continue
		}
		levels := max(1, halvings(amount, max(s.perGroup[i]/leafParts, least)))
		for i == 1 && levels > 0 && x.Parts > hottestParts*int64(c.goal.groups)>>levels { // one hot key stays hot
			levels--
		}
		if levels > best.Levels {
			best.Levels, best.Finding = levels, directory.TooManyBytes+directory.Finding(i)
		}
	}
	return best
}

// splitSpace returns the positions that a group must own to split a shard.
func (c *cluster) splitSpace() int64 {
	return max(directory.MinSplitSpace, min(c.goal.weight/(4*minSpace), ampleSpace))
}

// giveSpaceToSplit moves unused hash space to each group that has received shards without enough of
// it. It waits for no other move, because such a shard would grow meanwhile and could not split.
func (c *cluster) giveSpaceToSplit(s *scale) (reasons []directory.Reason) {
	unready := func(g *group) bool { return g.paused || !g.free() }
	var sources []*group // ready, with the most positions first
	for _, g := range c.groups {
		if !g.hasShards() || g.weight >= c.splitSpace() || !c.mayStart(1) || unready(g) {
			continue
		}
		if sources == nil { // only once, because free hashes a group's ranges
			sources = slices.DeleteFunc(slices.Clone(c.groups), unready)
			slices.SortStableFunc(sources, func(a, b *group) int { return cmp.Compare(b.weight, a.weight) })
		}
		for _, source := range sources[:min(len(sources), maxPartners)] {
			if t := c.newTransfer(source, g); source != g && c.fillSpace(t, s) {
				reasons = append(reasons, c.startTransfer(t))
				sources = slices.DeleteFunc(sources, func(x *group) bool { return x == source || x == g })
				break
			}
		}
	}
	return reasons
}

// fillSpace gives a transfer the largest unused piece of its source, if that lets the target split.
func (c *cluster) fillSpace(t *transfer, s *scale) bool {
	var best piece
	for _, p := range c.pieces(t.source, s) {
		if p.usage == (directory.Usage{}) && p.ranges.Size() > best.ranges.Size() && c.allows(t, &p, s) {
			best = p
		}
	}
	t.ranges, t.moved, t.reason = best.ranges, best.amounts, directory.Reason{Finding: directory.TooFewRanges}
	return t.target.weight+int64(best.ranges.Size()) >= c.splitSpace()
}

// splitsOf returns the splits that a group has room for. A shard needs its size again until it has split.
func (c *cluster) splitsOf(g *group, s *scale, counted figures, bound [2]int64) (split directory.Split) {
	if !g.hasShards() || !g.free() || g.weight < c.splitSpace() {
		return nil
	}
	for _, x := range slices.SortedStableFunc(slices.Values(g.report.Shards), func(a, b directory.Shard) int { return cmp.Compare(b.Bytes, a.Bytes) }) {
		if order := c.splitOf(&x, s, counted, bound); order.Levels > 0 && len(split) < directory.MaxSplitShards && g.hasRoom(x.Bytes) {
			split = append(split, order)
		}
	}
	return split
}

// roomFor returns the bytes of the largest shard of a split, because they are copied one after another.
func (g *group) roomFor(split directory.Split) (bytes int64) {
	for _, x := range g.report.Shards {
		if slices.ContainsFunc(split, func(order directory.SplitShard) bool { return order.Key == x.Key }) {
			bytes = max(bytes, x.Bytes)
		}
	}
	return bytes
}

func (c *cluster) startSplit(g *group, split directory.Split) {
	if len(split) == 0 || !c.mayStart(1) {
		return
	}
	c.plan = append(c.plan, &directory.StartSplit{Group: g.row.ID, After: g.row.Status.Task, Split: split})
	g.moving, g.copies = true, g.roomFor(split)
	c.running++
}

// splitOversized splits the shards of each group that has one above a size. Moves come first unless
// that is well above the limit, or a growing table would never leave its group.
func (c *cluster) splitOversized(s *scale, above int64) {
	for _, g := range c.groups {
		if g.hasShards() && slices.ContainsFunc(g.report.Shards, func(x directory.Shard) bool { return x.SplitBytes() > above }) {
			c.startSplit(g, c.splitsOf(g, s, figures{}, [2]int64{}))
		}
	}
}

// splitAhead splits the shards of overloaded nodes that no group could hold, without waiting for
// moves to fail or for other groups to report.
func (c *cluster) splitAhead(s *scale, counted figures) {
	for _, g := range c.groups {
		if !g.hasShards() || !g.free() {
			continue
		}
		over, fits := g.overloaded(s, counted), s.partOfGroup(100+s.tolerance, 100)
		if slices.ContainsFunc(c.splitsOf(g, s, over, fits), func(x directory.SplitShard) bool { return x.Finding != directory.ShardTooLarge }) {
			c.startSplit(g, c.splitsOf(g, s, over, s.partOfGroup(1, 2)))
		}
	}
}

// reliefOf returns the splits that would give an overloaded group smaller pieces to pass on.
func (c *cluster) reliefOf(x need, s *scale) directory.Split {
	if !x.gives || !x.group.hasShards() {
		return nil
	}
	return c.splitsOf(x.group, s, x.group.overloaded(s, x.counted), s.partOfGroup(1, smallestParts))
}

// partOfGroup returns a fraction of a mean group's bytes and load.
func (s *scale) partOfGroup(num, den int64) [2]int64 {
	return [2]int64{directory.Scale(s.perGroup[0], num, den), directory.Scale(s.perGroup[1], num, den)}
}
