package planner

import "github.com/tagma-db/tagma/internal/cluster/directory"

// markConvicted keeps convicted nodes from getting seats, and has the one whose removal is running give up those
// that it has forfeited. Its successors join as learners, like those of a drained node. The directory paces the
// removals, so until its own starts, a convicted node counts as an ordinary member.
func (c *cluster) markConvicted(s *directory.Snapshot) {
	if s.Removals.Convictions == 0 {
		return
	}
	for _, n := range c.nodes {
		n.convicted = s.Convicted(n.ID)
	}
	for _, g := range c.groups {
		for _, n := range g.members {
			if s.Expelled(n.ID, g.row.ID) {
				g.expelled = n
			}
		}
	}
}
