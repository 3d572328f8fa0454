package planner

import "github.com/tagma-db/tagma/quorum"

// domain numbers a node's organisation and zone. 0 is unlabelled, and conflicts with nothing.
type domain [2]int

// spread is the rule on fault domains: organisations first, then zones.
type spread [2]dimension

type dimension struct {
	nodes []int // by domain number
	limit int   // members of one group in one domain
}

// newSpread also sets the domain of each node.
func newSpread(nodes []*node, size int) *spread {
	var s spread
	for i := range s {
		d, numbers := &s[i], map[string]int{"": 0}
		d.nodes = []int{0}
		for _, n := range nodes {
			label := [...]string{n.Organisation, n.Zone}[i]
			number, known := numbers[label]
			if !known {
				number = len(d.nodes)
				numbers[label], d.nodes = number, append(d.nodes, 0)
			}
			n.domain[i] = number
			d.nodes[number]++
		}
		// With too few domains to mask the loss of one, spread only as far as balance allows.
		if d.limit = max(1, quorum.Size(size).F()); d.capacity(1, 1) < size {
			for d.limit < size && d.capacity(len(nodes), size) < len(nodes)*size {
				d.limit++
			}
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

// trim lowers a number of groups if slightly unequal domains would otherwise
// force an extra seat on some nodes, which would load them more.
func (s *spread) trim(groups, size int) int {
	for fewer := groups; fewer*(seatsPerNode+1) > groups*seatsPerNode; {
		filled := min(s[0].capacity(fewer, seatsPerNode), s[1].capacity(fewer, seatsPerNode)) / size
		if filled >= fewer {
			return fewer
		}
		fewer = filled
	}
	return groups
}

// worstConflict is above every result of conflict.
const worstConflict = 4

// conflict rates a node beside other members: 2 if its organisation is full, plus 1 if its zone is.
func (s *spread) conflict(n *node, members []*node) (rating int) {
	for i := range s {
		rating *= 2
		if n.domain[i] != 0 && count(members, func(m *node) bool { return m != n && m.domain[i] == n.domain[i] }) >= s[i].limit {
			rating++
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
