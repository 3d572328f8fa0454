package planner

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Verdict says in one sentence what the planner is doing, or why it does nothing. It needs no reports.
func Verdict(s *directory.Snapshot, now int64) string {
	tolerance := s.Policy.Settings.Tolerance
	full := slices.IndexFunc(s.LiveGroups(), func(g *directory.Group) bool { return !g.Resizing() && lacksRoom(s, g) })
	switch settled := Settled(s); {
	case len(s.Waiting.Shortages) > 0:
		return "copies wait for disk space; see `tagma status`"
	case s.Policy.Settings.Rebalance == 0:
		return "nothing moves, because the setting rebalance is off"
	case now < s.Head.HoldUntil:
		return "nothing moves while a backup runs"
	case slices.ContainsFunc(s.LiveGroups(), func(g *directory.Group) bool { return g.Busy() || g.Resizing() }):
		return "changes are under way"
	case !settled && s.Balance != nil:
		return "the planner waits for new measurements, or for the pause after a failed change"
	case !settled:
		return "the next change is being planned, or waits for the pause after a failed one"
	case full >= 0:
		return fmt.Sprintf("the disks of group %d are almost full, and no other node has room for it; add nodes or free space", s.LiveGroups()[full].ID)
	case len(s.LiveGroups()) == 1:
		return "nothing moves, because there is only one group"
	case standsIn(s):
		return "the other nodes stand in for those that are evicted or cannot take seats; balance returns when those are back or removed, or nodes are added"
	case s.Balance == nil:
		return "the hash space is spread as evenly as the nodes allow, and no group has reported enough data or load to count"
	case s.Balance.State.Finding == directory.Balanced:
		return fmt.Sprintf("no node has more than %d%% of its share of bytes or load", 100+tolerance)
	case s.Balance.LoadSince != 0:
		return fmt.Sprintf("%s; keyspaces move if the load lasts for %d s", describe(s.Balance.State), s.Policy.LoadPatience()/1000)
	}
	return describe(s.Balance.State) + ", and no move would help: keyspaces are too large or were placed by hand, or other disks lack room"
}

// standsIn reports whether some nodes hold the seats of absent ones.
func standsIn(s *directory.Snapshot) bool {
	c := project(s, true)
	c.survey(&s.Policy.Settings)
	return c.goal.standingIn
}

func lacksRoom(s *directory.Snapshot, g *directory.Group) bool {
	return count(g.Seats.Nodes, func(id int) bool { return s.Capacity(id).Disk.Level == directory.Full }) >= g.Seats.Size().Weak()
}

func describe(r directory.Reason) string {
	switch r.Finding {
	case directory.TooManyBytes, directory.TooFewBytes:
		return fmt.Sprintf("node %d has %d%% of its share of bytes", r.Node, r.Percent)
	case directory.TooMuchLoad, directory.TooLittleLoad:
		return fmt.Sprintf("node %d has %d%% of its share of load", r.Node, r.Percent)
	case directory.TooFewRanges:
		return "the target owns almost none of the hash space"
	}
	return "the cluster is out of balance"
}

// WhyMove says why a move is under way.
func WhyMove(s *directory.Snapshot, m *directory.Move) string {
	switch source := s.Group(m.Source); {
	case source.Merging:
		return fmt.Sprintf("group %d is being dissolved", m.Source)
	case m.Ranges.Size() == 1:
		return "an operator has moved the keyspace"
	case m.Source == 0 && s.Head.Census.Active > dedicatedAbove:
		return "group 0 keeps only the directory in a cluster of this size"
	case s.Balance != nil:
		if at := slices.IndexFunc(s.Balance.Moves, func(r directory.Reason) bool { return r.Source == m.Source }); at >= 0 {
			return describe(s.Balance.Moves[at])
		}
	}
	return "the groups own unequal shares of the hash space"
}

// WhyMembers says why a group is starting or changing its members, and is empty if it is not.
func WhyMembers(s *directory.Snapshot, g *directory.Group) string {
	switch {
	case g.Status.Number == 0:
		return "the nodes have capacity for another group"
	case !g.Resizing():
		return ""
	case g.Want == nil:
		return "a member has a new key, address or zone"
	case len(g.Want) != len(g.Seats.Nodes):
		return fmt.Sprintf("the group size is %d", s.Head.GroupSize)
	}
	leavers := without(g.Seats.Nodes, g.Want...)
	if len(leavers) == 0 && g.Seats.NeedReordering() {
		return "consecutive primaries share a zone"
	}
	for _, id := range leavers {
		if n := s.Node(id); n.State != directory.Active {
			return fmt.Sprintf("node %d is %s", id, n.State)
		} else if s.Capacity(id).Disk.Level == directory.Full {
			return fmt.Sprintf("the disk of node %d is almost full", id)
		}
	}
	return "seats are spread unevenly over nodes or fault domains"
}
