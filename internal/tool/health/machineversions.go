package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// MachineRangeOf returns what a member claims that its program supports.
func MachineRangeOf(m client.MemberVersion) protocol.MachineRange {
	return protocol.MachineRange{Oldest: m.OldestMachine, Newest: m.NewestMachine}
}

// DescribeMachineVersions says which version of the machine's logic is in force in some groups, and what
// their nodes support. It returns nothing for a machine that has only its first version.
func DescribeMachineVersions(groups []Group) (lines []string) {
	var inForce protocol.MachineRange
	byNode, newest := map[int]protocol.MachineRange{}, 0
	for _, g := range groups {
		if v := g.MachineVersion; v != 0 {
			inForce = protocol.MachineRange{Oldest: min(cmp.Or(inForce.Oldest, v), v), Newest: max(inForce.Newest, v)}
		}
		for _, r := range g.Replicas {
			if r.MachineVersions.Valid() {
				byNode[r.ID], newest = r.MachineVersions, max(newest, r.MachineVersions.Newest)
			}
		}
	}
	if newest <= 1 {
		return nil
	}
	if inForce.Valid() {
		lines = append(lines, fmt.Sprintf("machine %s in force", inForce))
	}
	var ranges []protocol.MachineRange // in the order of their first nodes
	nodes := map[protocol.MachineRange][]int{}
	for _, id := range slices.Sorted(maps.Keys(byNode)) {
		r := byNode[id]
		if nodes[r] == nil {
			ranges = append(ranges, r)
		}
		nodes[r] = append(nodes[r], id)
	}
	for _, r := range ranges {
		lines = append(lines, fmt.Sprintf("machine %s supported by %s", r, NodeList(nodes[r])))
	}
	return lines
}
