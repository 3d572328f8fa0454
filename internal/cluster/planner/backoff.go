package planner

import "github.com/tagma-db/tagma/internal/cluster/directory"

// record ranks nodes by their deadlines as learners, and one that is HeldBack comes last too.
// The zero value is what a group accepts for a change that it does not need.
type record int

const (
	neverLate record = iota - 1
	wasLate
	recentlyLate
	alternating // its disk's account has changed so often that even a repair waits
)

// backOff marks the groups and nodes whose last change has failed, and reports the
// learners that are overdue. Protocol 2 records no failures, so its plans are unaffected.
func (c *cluster) backOff(s *directory.Snapshot, now int64) {
	for _, n := range c.nodes {
		switch r := s.Retry(directory.NodeLearns, uint64(n.ID)); {
		case waitsAfterFullDisk(s, n.ID, now, ordinaryChanges):
			n.record, n.heldBack = alternating, true
		case HeldBack(s, n.ID, now):
			n.record, n.heldBack = recentlyLate, true
		case r.Failures == 0:
			n.record = neverLate
		case now < r.After:
			n.record = recentlyLate
		}
		c.anyLate = c.anyLate || n.record != neverLate
	}
	for _, g := range c.groups {
		g.paused = now < s.Retry(directory.GroupMoves, g.row.ID).After
		if learner, waiting := g.row.Learner(); waiting && s.Retry(directory.GroupStep, g.row.ID).Late {
			g.late = c.nodes[learner]
		}
		if deadline := s.LearnerDeadline(g.row); deadline != 0 && now >= deadline && g.available && c.fits(1) {
			c.plan = append(c.plan, &directory.LateLearner{Group: g.row.ID, Step: g.row.Orders.Step.Number})
		}
	}
}

// refill is fill for a group that needs members. It takes any node in the end, but those
// that were late come last, or two liars could take turns for ever.
func (c *cluster) refill(g *group, members []*node, size int) []*node {
	if !c.anyLate {
		return c.fill(g, members, size)
	}
	for g.limit = neverLate; g.limit <= recentlyLate; g.limit++ {
		members = c.fill(g, members, size)
	}
	g.limit = wasLate
	return members
}
