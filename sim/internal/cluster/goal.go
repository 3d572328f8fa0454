package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// seatsPerNode is how many groups a node is in once a cluster is balanced.
const seatsPerNode = 4

// dedicatedAbove is the number of nodes above which group 0 keeps only the directory.
const dedicatedAbove = 64

// unfinished says what a cluster has yet to do by itself, or nothing. It restates the goal
// of docs/internals/planner.md without the planner's code, so one that gives up fails I9.
func unfinished(s *directory.Snapshot) string {
	for _, g := range s.LiveGroups() {
		switch {
		case g.Busy() || g.Resizing():
			return fmt.Sprintf("group %d is changing", g.ID)
		case g.Merging && (len(g.Ranges) == 0 || s.Policy.Settings.Rebalance != 0 && allFit(s)):
			return fmt.Sprintf("group %d is merging", g.ID)
		case needsRepair(s, g):
			return fmt.Sprintf("group %d could have other members than %v", g.ID, g.Seats.Nodes)
		}
	}
	if len(s.Waiting.Moves) > 0 {
		return "a keyspace waits for its move"
	}
	if s.Balance != nil && s.Balance.State.Finding == directory.Waiting {
		return "the planner waits"
	}
	if s.Policy.Settings.Rebalance != 0 && allFit(s) {
		return imbalance(s)
	}
	return ""
}

func fit(s *directory.Snapshot, n *directory.Node) bool {
	return n.State == directory.Active && n.DownSince == 0 && s.Supports(n) && !s.Convicted(n.ID)
}

// allFit reports whether every active node can take seats, and none has a fault domain.
func allFit(s *directory.Snapshot) bool {
	hosts := map[string]int{}
	return !slices.ContainsFunc(s.Nodes, func(n *directory.Node) bool {
		host := directory.Host(n.Address)
		hosts[host]++
		return n.State == directory.Active && (!fit(s, n) || n.Zone != "" || n.Organisation != "" || hosts[host] > 1)
	})
}

// needsRepair reports whether a group with a quorum could reach its size or replace a member that must go.
func needsRepair(s *directory.Snapshot, g *directory.Group) bool {
	var up, staying, spare int
	for _, id := range g.Seats.Nodes {
		if s.Nodes[id].DownSince == 0 {
			up++
		}
		if s.Nodes[id].State == directory.Active {
			staying++
		}
	}
	size, want := len(g.Seats.Nodes), s.Head.GroupSize
	for _, n := range s.Nodes {
		if !slices.Contains(g.Seats.Nodes, n.ID) && fit(s, n) && (n.Eligible || g.ID != 0) {
			if spare++; spare >= want {
				break
			}
		}
	}
	return (g.ID == 0 || up >= g.Seats.Size().Quorum()) && (size > want || size < want && size+spare >= want || staying < size && spare > 0)
}

// imbalance checks the number of groups, and that no node has more than the tolerance or its seats allow.
func imbalance(s *directory.Snapshot) string {
	nodes, size, groups := uint64(s.Head.Census.Active), uint64(s.Head.GroupSize), uint64(1)
	if nodes > size {
		groups = seatsPerNode * nodes / size
	}
	got := uint64(len(s.LiveGroups()))
	evicted := uint64(len(slices.DeleteFunc(slices.Clone(s.Nodes), func(n *directory.Node) bool { return n.State != directory.Evicted })))
	if nodes+evicted > dedicatedAbove && len(s.Groups[0].Ranges) == 0 {
		got--
	}
	if evicted > 0 && got >= groups && got <= seatsPerNode*(nodes+evicted)/size {
		return "" // the others stand in for evicted nodes, whose groups stay
	}
	if got != groups {
		return fmt.Sprintf("%d nodes have %d groups, not %d", nodes, got, groups)
	}
	if s.Balance != nil || slices.ContainsFunc(s.Nodes, func(n *directory.Node) bool { return s.Capacity(n.ID) != directory.Capacity{} }) {
		return "" // the scenario judges bytes, load and disks
	}
	mostSeats := (groups*size + nodes - 1) / nodes
	limit := max(directory.Space*size/nodes*uint64(100+s.Policy.Settings.Tolerance)/100, mostSeats*directory.Space/groups)
	for _, n := range s.Nodes {
		var load uint64
		for _, id := range n.Groups {
			load += s.Groups[id].Ranges.Size()
		}
		if load > limit+limit/100 {
			return fmt.Sprintf("node %d has %d%% of the hash space", n.ID, 100*load/directory.Space)
		}
	}
	return ""
}
