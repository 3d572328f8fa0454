package planner

import (
	"iter"
	"slices"
)

// maxSearch bounds the candidates that one pass examines for optional changes,
// which matters where fault domains make balance impossible.
const maxSearch = 1 << 22

// pool finds the emptiest node for a seat.
type pool struct {
	*spread
	bySeats  [][]*node // queues by node.level; an entry is stale once its node has another
	searched int
	groups   int // that the cluster should have
}

// newPool interleaves the domains in proportion to their sizes, so that neighbours
// in a queue can form a group and no domain is left over at its end.
func newPool(nodes []*node, s *spread, groups int) pool {
	p, major := pool{spread: s, groups: groups}, s.tightest()
	sizes := s[major].nodes
	rounds, seen := make([][]*node, slices.Max(sizes)), make([]int, len(sizes))
	for _, n := range nodes {
		d := n.domain[major]
		round := seen[d] * len(rounds) / sizes[d]
		rounds[round] = append(rounds[round], n)
		seen[d]++
	}
	for _, round := range rounds {
		for _, n := range round {
			p.enqueue(n)
		}
	}
	return p
}

func (p *pool) enqueue(n *node) {
	if n.unfit() {
		return
	}
	for len(p.bySeats) <= n.level() {
		p.bySeats = append(p.bySeats, nil)
	}
	p.bySeats[n.level()] = append(p.bySeats[n.level()], n)
}

func (p *pool) assign(n *node, g *group) {
	n.joined++
	if n.sized && !slices.Contains(n.holds, g) {
		n.holds = append(n.holds, g)
	}
	if g.counted {
		n.seats = append(n.seats, g)
		p.enqueue(n)
	} else if g.first {
		n.outgoing += g.bytes()
	}
}

func (p *pool) release(n *node, g *group) {
	if g.counted {
		n.seats = without(n.seats, g)
		p.enqueue(n)
	} else if g.first {
		n.outgoing -= g.bytes()
	}
}

// emptiest yields the nodes with at most some seats, those with the fewest first.
func (p *pool) emptiest(maxSeats int) iter.Seq[*node] {
	return func(yield func(*node) bool) {
		for seats := range min(maxSeats+1, len(p.bySeats)) {
			queue := &p.bySeats[seats]
			for len(*queue) > 0 && (*queue)[0].level() != seats {
				*queue = (*queue)[1:]
			}
			for _, n := range *queue {
				if p.searched++; n.level() == seats && !yield(n) {
					return
				}
			}
		}
	}
}

// best returns the node with the least conflict and then the fewest seats to join some members, or nil.
func (p *pool) best(g *group, members []*node) (best *node) {
	least := worstConflict
	for n := range p.emptiest(len(p.bySeats)) {
		if rating := p.conflict(n, members); rating < least && g.admits(n) && !slices.Contains(members, n) {
			if best, least = n, rating; rating == 0 {
				break
			}
		}
	}
	return best
}

// successor returns the emptiest node that can take a member's seat with no more conflict, or nil.
func (p *pool) successor(g *group, leaver *node, maxSeats int) *node {
	others := without(g.members, leaver)
	for n := range p.emptiest(maxSeats) {
		if p.succeeds(g, others, leaver, n) && !p.awaitsOthers(n) {
			return n
		}
	}
	return nil
}

func (p *pool) succeeds(g *group, others []*node, leaver, joiner *node) bool {
	return p.conflict(joiner, others) <= p.conflict(leaver, others) && g.admits(joiner) && !slices.Contains(g.members, joiner)
}

// awaitsOthers reports whether a node has its part of the seats of its zone or host, over a third of which is still absent.
// The first node that returns would otherwise copy every group, only to pass most of them on.
func (p *pool) awaitsOthers(n *node) bool {
	return slices.ContainsFunc([]int{zones, hosts}, func(i int) bool {
		d, at := &p.spread[i], n.domain[i]
		return at != 0 && 2*d.absent[at] > d.nodes[at] && len(n.seats)*(d.nodes[at]+d.absent[at]) >= p.groups*d.limit
	})
}

// class returns a node's domain for the searches that treat the nodes of a domain alike. It leaves out a host whose
// share is less than half of the groups. Such a host is seldom an obstacle, and a cluster may have thousands.
func (p *pool) class(n *node) domain {
	class, d := n.domain, &p.spread[hosts]
	if 2*d.nodes[class[hosts]]*n.quota < p.groups*d.limit {
		class[hosts] = 0
	}
	return class
}

// domains returns the classes of the nodes with at most some seats.
func (p *pool) domains(maxSeats int) (list []domain) {
	seen := map[domain]bool{}
	for n := range p.emptiest(maxSeats) {
		if class := p.class(n); !seen[class] {
			seen[class], list = true, append(list, class)
		}
	}
	return list
}

// hasSeatFor reports whether a node of one of the domains could take a seat of n. Without
// this check, thousands of empty nodes in one zone would use up the search one by one.
func (p *pool) hasSeatFor(n *node, domains []domain) bool {
	return slices.ContainsFunc(n.seats, func(g *group) bool {
		others := without(g.members, n)
		return g.flexible && slices.ContainsFunc(domains, func(d domain) bool {
			p.searched++
			return p.conflict(&node{domain: d}, others) <= p.conflict(n, others)
		})
	})
}
