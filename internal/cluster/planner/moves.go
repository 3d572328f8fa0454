package planner

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// cancelMoves cancels the moves in which a group has lost its quorum, those into a group that is being
// dissolved, which would have to be undone, and those that are filling disks. It counts the others as running.
func (c *cluster) cancelMoves() {
	for _, g := range c.groups {
		m := &g.row.Orders.Move
		if m.Number == 0 || m.Source != g.row.ID {
			continue
		}
		if target := c.group(m.Target); g.available && target.available && (!target.row.Merging && !c.overflows(target) || m.Stage != directory.Copying) {
			c.running++
		} else if m.Stage == directory.Copying && c.fits(1) {
			c.plan = append(c.plan, &directory.CancelMove{Group: m.Source, Number: m.Number})
		}
	}
}

func (c *cluster) canReceive(g *group) bool {
	return g.counted && g.available && g.weight <= c.goal.weight && g.hasRoom(0) && (g.row == nil || len(g.row.Ranges) < directory.MaxRanges)
}

// imbalance says what some group needs, even if it is busy now. Waiting for such a
// group is cheaper than moving the same keyspaces twice.
type imbalance struct {
	excess   bool // a group has much to give
	shortage bool // a group is below the least weight
}

// startMoves pairs the heaviest idle groups with the lightest.
func (c *cluster) startMoves() {
	if !c.mayStart(1) {
		return
	}
	var need imbalance
	for _, g := range c.groups {
		need.shortage = need.shortage || c.canReceive(g) && g.weight < c.goal.minWeight
		need.excess = need.excess || g.available && c.surplus(g) > c.goal.undershoot
	}
	var sources, targets []*group
	for _, g := range c.groups {
		if !g.available || g.row == nil || g.row.Busy() || g.paused || g.moving {
			continue
		}
		if c.surplus(g) > 0 && (!c.measured || !g.counted) && (need.shortage || !g.counted || g.weight > c.goal.maxWeight) {
			sources = append(sources, g)
		} else if c.canReceive(g) {
			targets = append(targets, g)
		}
	}
	if len(sources) == 0 {
		return
	}
	slices.SortFunc(sources, func(a, b *group) int { return cmp.Or(trueFirst(!a.counted, !b.counted), lightestFirst(b, a)) })
	slices.SortFunc(targets, lightestFirst)
	failed := c.newFailedSearches()
	for _, source := range sources {
		switch {
		case !c.mayStart(1):
			return
		case failed.ruleOut(source):
		case c.sized:
			if c.empty(source, targets, need); !source.moving {
				failed.add(source)
			}
		case len(targets) > 0 && c.move(source, targets[0], c.amount(source, targets[0], need)):
			targets = targets[1:]
		}
	}
}

// empty plans the next move out of a group that is to own nothing, to the first of some targets that has room.
// A group that has its share already gets more only if no lighter one has room, whether or not that is busy now.
func (c *cluster) empty(source *group, targets []*group, need imbalance) {
	for _, target := range targets[:min(len(targets), maxHeirs)] {
		if !target.moving && c.move(source, target, c.amount(source, target, need)) {
			return
		}
	}
	heirs, ranges := c.heirs(), movable(source, source.weight, directory.MaxMoveRanges)
	if slices.ContainsFunc(heirs, func(g *group) bool { return c.canReceive(g) && c.takesFrom(source, g, ranges) }) {
		return
	}
	for _, g := range heirs {
		if !g.row.Busy() && !g.paused && !g.moving && g.hasRoom(0) && c.move(source, g, source.weight) {
			return
		}
	}
	c.postponed = c.postponed || source.outdated
}

func lightestFirst(a, b *group) int {
	if a.weight != b.weight {
		return cmp.Compare(a.weight, b.weight)
	}
	return cmp.Compare(a.row.ID, b.row.ID)
}

func (c *cluster) surplus(g *group) int64 {
	if g.counted {
		return g.weight - c.goal.weight
	}
	return g.weight
}

// amount returns how many positions one group should give another.
func (c *cluster) amount(source, target *group, need imbalance) int64 {
	surplus, deficit := c.surplus(source), -c.surplus(target)
	short := target.weight < c.goal.minWeight
	switch {
	case !source.counted && source.first && short && c.fansOutThrough(source, target):
		return surplus
	case !source.counted && source.first && short: // with more, the last new groups would have to collect it in slivers
		return min(surplus, deficit)
	case !source.counted:
		return min(surplus, deficit+c.goal.overshoot)
	case short && (surplus > c.goal.undershoot || !need.excess):
		return min(deficit, max(surplus, c.goal.undershoot))
	case source.weight > c.goal.maxWeight && (short || !need.shortage) && slices.ContainsFunc(source.members, c.goal.overloaded):
		return min(surplus, max(deficit, c.goal.overshoot))
	}
	return 0
}

// move plans a move of up to amount positions, as far as they fit.
func (c *cluster) move(source, target *group, amount int64) bool {
	ranges := movable(source, amount, min(directory.MaxMoveRanges, directory.MaxRanges-len(target.row.Ranges)))
	if ranges = c.fitting(source, target, ranges); len(ranges) == 0 {
		return false
	}
	if target.outdated && c.hasKnownDisk(target) {
		c.postponed = true
		return false
	}
	size := int64(ranges.Size())
	source.weight, target.weight = source.weight-size, target.weight+size
	if c.sized {
		source.moving, target.moving, target.incoming = true, true, target.incoming+source.bytesIn(ranges)
	}
	c.plan = append(c.plan, &directory.StartMove{Source: source.row.ID, Target: target.row.ID, Ranges: ranges})
	c.running++
	return true
}

// movable returns a group's highest positions, up to amount, in at most limit ranges. A range of one
// position is a keyspace that an operator has placed, and moves only when its group is dissolved.
func movable(source *group, amount int64, limit int) (ranges directory.Ranges) {
	for _, r := range slices.Backward(source.row.Ranges) {
		size := int64(r.Hi - r.Lo)
		if amount <= 0 || len(ranges) == limit {
			break
		}
		if size == 1 && (source.counted || source.first) {
			continue
		}
		if take := max(amount, 2); size >= take+2 { // neither part may look like a placed keyspace
			r.Lo, size = r.Hi-uint64(take), take
		}
		ranges, amount = append(ranges, r), amount-size
	}
	slices.Reverse(ranges)
	return ranges
}
