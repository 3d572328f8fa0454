package directory

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// This file makes a host a fault domain.
//
// Nodes that share a host fail together, so the planner gives them at most f seats of a group. It knows a host
// only from the addresses of its nodes. A liar that could rename its host would therefore get a seat beside its
// neighbours, and as the only node of a needed host it would get one in every group.

// Host returns the host of an address, in lower case and without brackets or a final dot.
// It resolves no name, because every replica must get the same result.
func Host(address string) string {
	if colon := strings.LastIndexByte(address, ':'); colon >= 0 {
		address = address[:colon]
	}
	return strings.Map(lowerASCII, strings.TrimSuffix(strings.Trim(address, "[]"), "."))
}

// lowerASCII does not depend on the Unicode version of a build.
func lowerASCII(r rune) rune {
	if 'A' <= r && r <= 'Z' {
		return r + 'a' - 'A'
	}
	return r
}

// EnoughHosts reports whether groups of a size spread over so many hosts, which takes ⌈n/f⌉.
func EnoughHosts(hosts, groupSize int) bool { return hosts*quorum.Size(groupSize).F() >= groupSize }

// CountsAsHost reports whether a node's host counts for EnoughHosts. That of an evicted node does,
// so that the loss of a host does not turn the rule off.
func (n *Node) CountsAsHost() bool { return n.State == Active || n.State == Evicted }

// checkOwnAddress refuses an address that a node asks for itself, if it names another host, and the cluster has
// enough hosts with either address. The new one matters too, or a liar could invent the last host that is needed.
func checkOwnAddress(m membership, h *Head, n *Node, address string) error {
	from, to := Host(n.Address), Host(address)
	if from == to {
		return nil
	}
	others := map[string]bool{}
	for id := 0; id < h.NextNode && !EnoughHosts(len(others), h.GroupSize); id++ {
		if other := m.Node(id); id != n.ID && other.CountsAsHost() {
			others[Host(other.Address)] = true
		}
	}
	hosts := len(others)
	if !others[from] || !others[to] {
		hosts++
	}
	if !EnoughHosts(hosts, h.GroupSize) {
		return nil
	}
	return fmt.Errorf("only operators can move node %d to another host; use `tagma node set %[1]d --address HOST:PORT`", n.ID)
}

// MovesHost reports whether a node's own rotation gives it a host that only operators may give it.
// The directory refuses that from protocol 8 on. Until then, correct members do not state such a rotation.
func (s *Snapshot) MovesHost(node int, r *Rotation) bool {
	n := s.Node(node)
	return n != nil && r.Address != "" && checkOwnAddress(s, s.Head, n, r.Address) != nil
}

// maxScannedNodes bounds the rows that discountHost reads, because one liar can ask for that.
// In a larger cluster, no host has a third of the nodes.
const maxScannedNodes = 512

// discountHost returns a head in which the nodes that are down on a node's host count as one, if the cluster
// has enough hosts. A host with over a third of the nodes would otherwise hold off its own evictions for ever.
func discountHost(m membership, h Head, n *Node, opinion Health) *Head {
	if opinion != Evict || !h.Census.widelyDown() || h.NextNode > maxScannedNodes || !protocol.Has(m.Protocol(), protocol.HostDomains) {
		return &h
	}
	hosts, downBeside := map[string]bool{}, 0
	for id := range h.NextNode {
		other := m.Node(id)
		if other.CountsAsHost() {
			hosts[Host(other.Address)] = true
		}
		if id != n.ID && other.State == Active && other.DownSince != 0 && Host(other.Address) == Host(n.Address) {
			downBeside++
		}
	}
	if EnoughHosts(len(hosts), h.GroupSize) {
		h.Census.Down -= downBeside
	}
	return &h
}

// nextJoiner returns the node that takes the next seat beside the members that stay.
//
// The planner has ordered the joiners so that each step keeps the spread. But a member that fails leaves out of
// turn: if a2 and b2 are to succeed a1 and b1, and b1 fails first, then a2 would sit beside a1. So a later joiner
// goes first if only its host is below the limit, unless its organisation or zone has more members.
func (d *Directory) nextJoiner(g *Group, leaver int, joiners []int) int {
	if len(joiners) == 1 || !protocol.Has(d.Protocol(), protocol.HostDomains) {
		return joiners[0]
	}
	var staying []*Node
	for _, id := range without(g.Seats.Nodes, []int{leaver}) {
		staying = append(staying, d.Node(id))
	}
	planned := neighboursOf(d.Node(joiners[0]), staying)
	at := slices.IndexFunc(joiners, func(id int) bool {
		x := neighboursOf(d.Node(id), staying)
		return x.host < g.Seats.Size().F() && x.zone <= planned.zone && x.organisation <= planned.organisation
	})
	return joiners[max(0, at)]
}

// neighbours counts the members that share each fault domain with a node.
type neighbours struct{ organisation, zone, host int }

func neighboursOf(n *Node, members []*Node) (x neighbours) {
	for _, m := range members {
		if n.Organisation != "" && m.Organisation == n.Organisation {
			x.organisation++
		}
		if n.Zone != "" && m.Zone == n.Zone {
			x.zone++
		}
		if Host(m.Address) == Host(n.Address) {
			x.host++
		}
	}
	return x
}
