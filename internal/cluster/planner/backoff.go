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
// learners that are overdue.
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
// that were late come last, or two liars could take turns for ever. Only the limit on hosts comes before that.
func (c *cluster) refill(g *group, members []*node, size int) []*node {
	if !c.anyLate {
		return c.fill(g, members, size)
	}
	for limit := neverLate; limit <= recentlyLate && len(members) < size; {
		if n := c.bestUpTo(limit, g, members); n == nil {
			limit++
		} else {
			members = append(members, c.sparingHost(g, members, n))
		}
	}
	return members
}

// bestUpTo is pool.best among the nodes with at most some record.
func (c *cluster) bestUpTo(limit record, g *group, members []*node) *node {
	g.limit = limit
	n := c.pool.best(g, members)
	g.limit = wasLate
	return n
}

// sparingHost returns a candidate for a seat that a group needs. If the candidate would take its host above
// the limit, it returns the node with the best record among those that fit better, unless there is none.
func (c *cluster) sparingHost(g *group, members []*node, candidate *node) *node {
	for limit := neverLate; limit <= recentlyLate && c.pool.excess(hosts, candidate, members) > 0; limit++ {
		if n := c.bestUpTo(limit, g, members); n != nil && c.pool.conflict(n, members) < c.pool.conflict(candidate, members) {
			candidate = n
		}
	}
	return candidate
}
