package planner

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// domain numbers a node's organisation, zone and host. 0 is unlabelled, and conflicts with nothing.
type domain [dimensions]int

// spread is the rule on fault domains: organisations first, then zones, then hosts.
type spread [dimensions]dimension

// The indexes of the dimensions.
const (
	organisations = iota
	zones
	hosts
	dimensions
)

type dimension struct {
	nodes  []int // by domain number
	absent []int // likewise, and not among nodes
	limit  int   // members of one group in one domain
}

// labelHosts names the host of each node that shares one, if the cluster has enough hosts. A node that is alone
// on its host can conflict with nobody, so it stays unlabelled and adds no domain to the searches.
func (c *cluster) labelHosts() {
	some := make(map[string]*node, len(c.nodes)) // one node of each host
	for _, n := range c.nodes {
		if n.CountsAsHost() {
			some[directory.Host(n.Address)] = n
		}
	}
	if !directory.EnoughHosts(len(some), c.size) {
		return
	}
	for _, n := range c.nodes {
		host := directory.Host(n.Address)
		switch other := some[host]; {
		case other == nil:
			some[host] = n
		case other != n:
			n.host, other.host = host, host
		}
	}
}

// newSpread returns the rule for some of all nodes, and sets the domain of each.
func newSpread(all, nodes []*node, size int) *spread {
	var s spread
	n := quorum.Size(size)
	for i := range s {
		d, numbers := &s[i], map[string]int{"": 0}
		d.nodes = []int{0}
		for _, x := range all {
			label := [...]string{x.Organisation, x.Zone, x.host}[i]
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
		// With too few domains to mask the loss of one, spread only as far as balance allows. Too few hosts have no labels.
		if i != hosts && d.capacity(1, 1) < size {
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
		filled := groups
		for i := range s {
			filled = min(filled, s[i].capacity(groups, seatsPerNode)/size)
		}
		if filled >= groups {
			return groups
		}
		groups = filled
	}
	return least
}

// worstConflict is above every result of conflict.
const worstConflict = (quorum.MaxN + 1) * (quorum.MaxN + 1) * (quorum.MaxN + 1)

// conflict rates a node beside other members, by how far it takes its organisation above the limit, then its zone,
// and then its host. Members that exceed a limit, as while a zone is lost, thus still spread evenly.
func (s *spread) conflict(n *node, members []*node) (rating int) {
	for i := range s {
		rating = rating*(quorum.MaxN+1) + s.excess(i, n, members)
	}
	return rating
}

// excess returns how far a node takes its domain of one dimension above the limit.
func (s *spread) excess(i int, n *node, members []*node) int {
	if n.domain[i] == 0 {
		return 0
	}
	return max(0, 1+count(members, func(m *node) bool { return m != n && m.domain[i] == n.domain[i] })-s[i].limit)
}

// tightest returns the dimension that leaves the least choice of members.
func (s *spread) tightest() int {
	single := func(d dimension) bool { return count(d.nodes, func(nodes int) bool { return nodes > 0 }) <= 1 }
	tighter := func(i, than int) bool {
		return !single(s[i]) && (single(s[than]) || s[i].capacity(1, 1) < s[than].capacity(1, 1))
	}
	tightest := organisations
	if single(s[organisations]) || tighter(zones, organisations) {
		tightest = zones
	}
	if tighter(hosts, tightest) {
		return hosts
	}
	return tightest
}
