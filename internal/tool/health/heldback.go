package health

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// heldBack reports whether a node gets no further seat only because its disk was full earlier.
// Such a node regains one seat per evict-after if its disk is roomy, and none otherwise, even if a repair needs it.
func heldBack(s *directory.Snapshot, n *directory.Node) bool {
	x := s.Capacity(n.ID)
	usable := n.State == directory.Active && n.DownSince == 0 && !s.Convicted(n.ID)
	return usable && x.Limited && len(n.Groups) >= x.Limit && x.Disk.Level < directory.Tight
}

// Release returns the remedy for a node that is held back. Setting a capacity, even the same one, lifts the limit.
func (n Node) Release() Remedy {
	return Remedy{fmt.Sprintf("let node %d take replicas again, now that its disk is no longer full", n.ID),
		fmt.Sprintf("node set %d --capacity %d", n.ID, n.Capacity)}
}

// heldBackSpare returns a node that is held back, and that could otherwise join a group with too many members in another zone.
func (z zoneSupply) heldBackSpare() (Node, bool) {
	members := map[uint64]map[string]int{} // by group and zone
	var crowded []uint64
	for _, n := range z.nodes {
		zone := ByZone.nameOf(n.identity())
		if zone == "" {
			continue
		}
		for _, group := range n.Groups {
			if members[group] == nil {
				members[group] = map[string]int{}
			}
			members[group][zone]++
			if members[group][zone] == z.size.Outages()+1 {
				crowded = append(crowded, group)
			}
		}
	}
	open := map[string][]uint64{} // by zone, the crowded groups that can take another of its nodes
	for _, n := range z.nodes {
		if !n.HeldBack {
			continue
		}
		zone := ByZone.nameOf(n.identity())
		if _, known := open[zone]; !known {
			open[zone] = slices.DeleteFunc(slices.Clone(crowded), func(group uint64) bool { return members[group][zone] >= z.size.Outages() })
		}
		if slices.ContainsFunc(open[zone], func(group uint64) bool { return !slices.Contains(n.Groups, group) && (n.Eligible || group != 0) }) {
			return n, true
		}
	}
	return Node{}, false
}
