package planner

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// How many light groups and vacancies are compared for one merge.
const (
	mergeCandidates = 64
	mergeVacancies  = 16
)

// vacancy is a seat whose node has to leave it.
type vacancy struct {
	group          *group
	leaver, joiner *node
}

// merge is a group to dissolve, with the vacancies that its members then fill.
type merge struct {
	group *group
	fills []vacancy
	cost  int64 // positions copied, apart from those that every choice copies
}

func (g *group) mergeable() bool { return g.counted && g.available && !g.first }

// stranded is the weight that a merge of the group has to copy, because a move into it is then cancelled.
func (g *group) stranded() int64 { return min(g.weight, int64(g.row.Ranges.Size())) }

// mergeGroups marks the surplus groups that are cheapest to dissolve.
func (c *cluster) mergeGroups() {
	surplus := c.surplusGroups()
	if surplus <= 0 || !c.mayStart(1+c.size) {
		return
	}
	lightest := slices.DeleteFunc(slices.Clone(c.groups), func(g *group) bool { return !g.mergeable() })
	slices.SortFunc(lightest, func(a, b *group) int { return cmp.Or(cmp.Compare(a.stranded(), b.stranded()), lightestFirst(a, b)) })
	for open := c.vacancies(); surplus > 0 && len(lightest) > 0 && c.mayStart(1+c.size); surplus-- {
		best := c.cheapestMerge(lightest[:min(mergeCandidates, len(lightest))], open[:min(mergeVacancies, len(open))])
		c.plan = append(c.plan, &directory.MergeGroup{Group: best.group.row.ID})
		for _, n := range best.group.members {
			c.pool.release(n, best.group)
		}
		best.group.counted = false
		for _, v := range best.fills {
			c.replace(v.group, v.leaver, v.joiner)
		}
		lightest = slices.DeleteFunc(lightest, func(g *group) bool { return g == best.group })
		open = slices.DeleteFunc(open, func(v vacancy) bool { return !v.group.counted || !slices.Contains(v.group.members, v.leaver) })
	}
}

// vacancies returns the seats to be filled in counted groups, those of failed nodes first.
func (c *cluster) vacancies() (open []vacancy) {
	for _, n := range c.nodes {
		for _, g := range n.seats {
			if !n.active() && g.available && len(g.members) == c.size {
				open = append(open, vacancy{group: g, leaver: n})
			}
		}
	}
	slices.SortStableFunc(open, func(a, b vacancy) int { return trueFirst(!a.leaver.up(), !b.leaver.up()) })
	return open
}

func (c *cluster) cheapestMerge(lightest []*group, open []vacancy) (best merge) {
	var candidates []*group
	for _, v := range open {
		candidates = append(candidates, v.group)
	}
	for _, g := range append(candidates, lightest...) {
		if m := c.priceMerge(g, open); g.mergeable() && (best.group == nil || m.cost < best.cost) {
			best = m
		}
	}
	return best
}

// priceMerge matches a group's members with vacancies. A draining member saves a copy,
// because nobody has to replace it. One that fits no vacancy costs a copy to refill.
func (c *cluster) priceMerge(g *group, open []vacancy) merge {
	m := merge{group: g, cost: g.stranded() * int64(c.size)}
	for _, n := range g.members {
		if !n.active() && n.up() {
			m.cost -= g.stranded()
		}
		if n.unfit() || n.level() > c.goal.seats {
			continue
		}
		at := slices.IndexFunc(open, func(v vacancy) bool {
			return v.group.admits(n) && !slices.Contains(v.group.members, n) && c.pool.conflict(n, without(v.group.members, v.leaver)) == 0 &&
				!slices.ContainsFunc(m.fills, func(filled vacancy) bool { return filled.group == v.group })
		})
		if at < 0 {
			m.cost += c.goal.weight
		} else {
			m.fills = append(m.fills, vacancy{open[at].group, open[at].leaver, n})
		}
	}
	return m
}
