package planner

import (
	"slices"

	"github.com/tagma-db/tagma/quorum"
)

// domain numbers a node's organisation and zone. 0 is unlabelled, and conflicts with nothing.
type domain [2]int

// spread is the rule on fault domains: organisations first, then zones.
type spread [2]dimension

// zones is the index of their dimension.
const zones = 1

type dimension struct {
	nodes  []int // by domain number
	absent []int // likewise, and not among nodes
	limit  int   // members of one group in one domain
}

// newSpread returns the rule for some of all nodes, and sets the domain of each.
func newSpread(all, nodes []*node, size int) *spread {
	var s spread
	n := quorum.Size(size)
	for i := range s {
		d, numbers := &s[i], map[string]int{"": 0}
		d.nodes = []int{0}
		for _, x := range all {
			label := [...]string{x.Organisation, x.Zone}[i]
			number, known := numbers[label]
			if !known {
				number = len(d.nodes)
				numbers[label], d.nodes = number, append(d.nodes, 0)
			}
			x.domain[i] = number
		}
		for _, x := range nodes {
			d.nodes[x.domain[i]]++
		}
		// With too few zones to mask the compromise of one, a group can still survive its outage.
		if d.limit = max(1, n.F()); i == zones && d.capacity(1, 1) < size {
			d.limit = max(1, n.Outages())
		}
		// With too few domains to mask the loss of one, spread only as far as balance allows.
		if d.capacity(1, 1) < size {
			for d.limit < size && d.capacity(len(nodes), size) < len(nodes)*size {
				d.limit++
			}
		}
	}
	return &s
}

// except returns the same limits without some absent nodes.
func (s spread) except(absent []*node) *spread {
	for i := range s {
		s[i].nodes, s[i].absent = slices.Clone(s[i].nodes), make([]int, len(s[i].nodes))
		for _, n := range absent {
			s[i].nodes[n.domain[i]]--
			s[i].absent[n.domain[i]]++
		}
	}
	return &s
}

// capacity returns how many seats of some groups can be filled within the limit.
func (d *dimension) capacity(groups, seatsEach int) int {
	seats := d.nodes[0] * seatsEach
	for _, nodes := range d.nodes[1:] {
		seats += min(nodes*seatsEach, groups*d.limit)
	}
	return seats
}

// trim lowers a number of groups by up to a fifth if unequal domains would otherwise
// force an extra seat on some nodes, which would load them more.
func (s *spread) trim(groups, size int) int {
	least := groups - groups/(seatsPerNode+1)
	for groups > least {
		filled := min(s[0].capacity(groups, seatsPerNode), s[1].capacity(groups, seatsPerNode)) / size
		if filled >= groups {
			return groups
		}
		groups = filled
	}
	return least
}

// worstConflict is above every result of conflict.
const worstConflict = (quorum.MaxN + 1) * (quorum.MaxN + 1)

// conflict rates a node beside other members, by how far it takes its organisation above the limit,
// and then its zone. Members that exceed a limit, as while a zone is lost, thus still spread evenly.
func (s *spread) conflict(n *node, members []*node) (rating int) {
	for i := range s {
		if rating *= quorum.MaxN + 1; n.domain[i] != 0 {
			rating += max(0, 1+count(members, func(m *node) bool { return m != n && m.domain[i] == n.domain[i] })-s[i].limit)
		}
	}
	return rating
}

// tightest returns the dimension that leaves the least choice of members.
func (s *spread) tightest() int {
	single := func(d dimension) bool { return count(d.nodes, func(nodes int) bool { return nodes > 0 }) <= 1 }
	if single(s[0]) || !single(s[1]) && s[1].capacity(1, 1) < s[0].capacity(1, 1) {
		return 1
	}
	return 0
}
