package directory

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Alternate reorders seats so that as few neighbours as possible share a zone. The last seat
// is next to the first, which stays. An empty zone is unknown, and differs from every other.
//
// Primaries follow each other by seat, so a group with the zones a a b b c c needs two view changes
// when zone a fails. Each round takes two neighbours in one zone and two neighbours outside it, and
// reverses the seats between them: a|a b|b c c becomes a b a b c c, and then a c b a b c. That separates
// the first pair and joins no other. The second pair exists unless the zone has over half of the seats.
func Alternate[T any](seats []T, zone func(T) string) {
	at := func(seat int) string { return zone(seats[seat%len(seats)]) }
	for i := 0; i < len(seats); i++ {
		shared := at(i)
		if shared == "" || shared != at(i+1) {
			continue
		}
		for j := range seats {
			if at(j) != shared && at(j+1) != shared {
				slices.Reverse(seats[min(i, j)+1 : max(i, j)+1])
				i = -1
				break
			}
		}
	}
}

// NeedReordering reports whether two consecutive primaries lie in a zone whose outage the group survives.
func (s Seats) NeedReordering() bool {
	nodes := s.Members.Nodes
	for seat, n := range nodes {
		if n.Zone == "" || n.Zone != nodes[(seat+1)%len(nodes)].Zone {
			continue
		}
		elsewhere := slices.DeleteFunc(slices.Clone(nodes), func(x placement.Node) bool { return x.Zone == n.Zone })
		if len(elsewhere) >= s.Size().Quorum() {
			return true
		}
	}
	return false
}

// Accepts is Head.Accepts, except that the outage of one zone or host counts as one failure.
func (d *Directory) Accepts(n *Node, opinion Health, s *Settings, now int64) bool {
	return discountOutage(d, *d.Head(), n, opinion).Accepts(n, opinion, s, now)
}

// Accepts is Directory.Accepts.
func (s *Snapshot) Accepts(n *Node, opinion Health, now int64) bool {
	return discountOutage(s, *s.Head, n, opinion).Accepts(n, opinion, &s.Policy.Settings, now)
}

// membership is a Directory or a Snapshot.
type membership interface {
	Protocol() int
	Node(id int) *Node
	Group(id uint64) *Group
}

// discountOutage returns the head by which an opinion on a node is judged.
func discountOutage(m membership, h Head, n *Node, opinion Health) *Head {
	return discountHost(m, *discountZone(m, h, n, opinion), n, opinion)
}

// discountZone returns a head without the outage of a node's zone. The largest of three zones can
// have over a third of the nodes, which would hold off its evictions for ever. Other nodes that are down
// therefore do not count if each of the node's groups has a quorum, and lacks members only in the
// node's zone. This reads a few rows at any size of the cluster, because one liar can ask for it.
func discountZone(m membership, h Head, n *Node, opinion Health) *Head {
	if opinion != Evict || !h.Census.widelyDown() || n.Zone == "" || !protocol.Has(m.Protocol(), protocol.ZoneOutages) {
		return &h
	}
	for _, id := range n.Groups {
		seats, down := m.Group(id).Seats, 0
		for _, id := range seats.Nodes {
			if member := m.Node(id); member.DownSince != 0 {
				if down++; member.Zone != n.Zone || down > seats.Size().Outages() {
					return &h
				}
			}
		}
	}
	h.Census.Down = 1
	return &h
}
