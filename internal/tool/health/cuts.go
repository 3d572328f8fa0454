package health

import (
	"fmt"
	"maps"
	"slices"
)

// minZoneLinks is the fewest missing links that are blamed on zones. Two may be chance.
const minZoneLinks = 3

// Cut is missing links that seem to have one cause.
type Cut struct {
	Text  string
	Nodes []int // at whose hosts to look, ascending
	Links []Link
}

// suspect is a possible cause of missing links: one node, the route between two zones, or one zone.
type suspect struct {
	width int // 0 to 2, in that order
	node  int
	zones [2]string
}

// Cuts explains the missing links by few causes, the largest first. Of two suspects that explain
// equally many links it takes the narrower.
func (r Report) Cuts() (cuts []Cut) {
	zones := map[int]string{}
	for _, n := range r.Nodes {
		zones[n.ID] = ByZone.nameOf(n.identity())
	}
	for left := r.MissingLinks(); len(left) > 0; {
		explains, best := map[suspect][]Link{}, suspect{node: left[0][0]}
		for _, l := range left {
			for _, s := range suspectsOf(l, zones) {
				explains[s] = append(explains[s], l)
				if n, most := len(explains[s]), len(explains[best]); (s.width == 0 || n >= minZoneLinks) && (n > most || n == most && s.width < best.width) {
					best = s
				}
			}
		}
		cuts = append(cuts, best.cut(explains[best], zones))
		left = slices.DeleteFunc(left, func(l Link) bool { return slices.Contains(suspectsOf(l, zones), best) })
	}
	return cuts
}

func suspectsOf(l Link, zones map[int]string) []suspect {
	all, a, b := []suspect{{node: l[0]}, {node: l[1]}}, zones[l[0]], zones[l[1]]
	if a == b || a == "" || b == "" {
		return all
	}
	return append(all, suspect{width: 1, zones: [2]string{min(a, b), max(a, b)}}, suspect{width: 2, zones: [2]string{a}}, suspect{width: 2, zones: [2]string{b}})
}

func (s suspect) cut(links []Link, zones map[int]string) Cut {
	ends := map[int]bool{}
	for _, l := range links {
		ends[l[0]], ends[l[1]] = true, true
	}
	c := Cut{Nodes: slices.Sorted(maps.Keys(ends)), Links: links}
	switch {
	case len(links) == 1:
		c.Text = fmt.Sprintf("%v is missing", links[0])
	case s.width == 0:
		where := ""
		if zones[s.node] != "" {
			where = fmt.Sprintf(" in zone %q", zones[s.node])
		}
		c.Text = fmt.Sprintf("node %d%s is cut off from %s", s.node, where, NodeList(slices.DeleteFunc(c.Nodes, func(id int) bool { return id == s.node })))
		c.Nodes = []int{s.node}
	case s.width == 1:
		c.Text = fmt.Sprintf("zones %q and %q are cut off from each other: %d links are missing", s.zones[0], s.zones[1], len(links))
	default:
		c.Nodes = slices.DeleteFunc(c.Nodes, func(id int) bool { return zones[id] != s.zones[0] })
		c.Text = fmt.Sprintf("zone %q (%s) is cut off from other zones: %d links are missing", s.zones[0], NodeList(c.Nodes), len(links))
	}
	return c
}
