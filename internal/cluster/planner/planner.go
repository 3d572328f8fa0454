package planner

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// never is a time at which every pause is over.
const never = 1<<63 - 1

// Next returns the actions to take at a time, in milliseconds since 1970. The time
// matters only against Head.HoldUntil, Balance.LoadSince and the directory.Retry rows.
// The directory of s accepts every action.
func Next(s *directory.Snapshot, now int64) directory.Plan {
	c := project(s, s.Policy.Settings.Rebalance != 0 && now >= s.Head.HoldUntil && !s.Restore.HoldsChanges())
	if c.measured = s.Balance != nil || s.Loads != nil; c.measured {
		c.limit-- // for the Balance
		c.readReports(s.Loads)
	}
	if c.openAccounts(s); c.sized {
		c.limit-- // for the SetShortages
	}
	c.backOff(s, now)
	c.cancelMoves()
	c.cancelSplits()
	c.retireGroups()
	c.survey(&s.Policy.Settings)
	if c.rebalance {
		c.mergeGroups()
	}
	c.findStuck()
	c.repairGroups()
	obsolete := c.startWaitingMoves(s, now)
	if c.rebalance {
		c.relieveDisks(s, now)
		c.createGroups()
		c.spreadGroups()
		c.balanceSeats()
		c.startMoves()
		c.reorderSeats()
	}
	c.recordShortages(s, obsolete)
	if s.Loads != nil {
		c.balanceMeasured(s, now)
	}
	for _, g := range c.edited {
		if g.row == nil {
			c.plan = append(c.plan, &directory.CreateGroup{Nodes: g.seatPrimary(s.Policy.Settings.PreferredZone)})
		} else {
			c.plan = append(c.plan, &directory.SetMembers{Group: g.row.ID, Nodes: ids(c.inStepOrder(g))})
		}
	}
	return c.plan
}

// Settled reports whether no change is under way and none is left to plan,
// including those that wait for a backup or for another attempt. Without reports, it relies
// on what the planner has recorded about them, and does not wait to see whether load lasts.
func Settled(s *directory.Snapshot) bool {
	changing := func(g *directory.Group) bool { return g != nil && (g.Busy() || g.Resizing()) }
	if slices.ContainsFunc(s.Groups, changing) || s.Balance != nil && s.Balance.State.Finding == directory.Waiting {
		return false
	}
	if len(s.Waiting.Moves) > 0 && len(s.Waiting.Shortages) == 0 {
		return false
	}
	return s.Balance != nil && s.Loads == nil || len(Next(s, never)) == 0
}

// Layout returns balanced groups for a new cluster, or nil unless 1 ≤ size ≤ len(nodes).
// Group 0 has the first nodes, as a genesis requires, whatever their fault domains.
func Layout(nodes []directory.Identity, size int) []directory.FoundingGroup {
	if size < 1 || size > len(nodes) {
		return nil
	}
	var rows []*directory.Node
	for id, identity := range nodes {
		rows = append(rows, &directory.Node{ID: id, Identity: identity})
	}
	c, settings := projectNew(rows, size), directory.DefaultSettings()
	c.limit = 2 * seatsPerNode * len(nodes)
	c.groups = []*group{{first: true, members: slices.Clone(c.nodes[:size])}}
	c.survey(&settings)
	c.createGroups()
	c.balanceSeats()

	layout := []directory.FoundingGroup{{Nodes: ids(c.nodes[:size])}}
	c.nodes[0].primaries++
	for _, g := range c.groups[1:] {
		layout = append(layout, directory.FoundingGroup{ID: uint64(len(layout)), Nodes: g.seatPrimary("")})
	}
	owners := layout
	if !c.groups[0].counted {
		owners = layout[1:]
	}
	for i, count := uint64(0), uint64(len(owners)); i < count; i++ {
		owners[i].Ranges = directory.Ranges{{Lo: i * directory.Space / count, Hi: (i + 1) * directory.Space / count}}
	}
	return layout
}
