package health

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Link is the IDs of two nodes, ascending.
type Link [2]int

func (l Link) String() string { return fmt.Sprintf("the link between nodes %d and %d", l[0], l[1]) }

func sortedLinks(links []Link) []Link {
	slices.SortFunc(links, func(a, b Link) int { return slices.Compare(a[:], b[:]) })
	return slices.Compact(links)
}

// MissingLinks returns those of all groups, ascending.
func (r Report) MissingLinks() (links []Link) {
	for _, g := range r.Groups {
		links = append(links, g.MissingLinks...)
	}
	return sortedLinks(links)
}

// findMissingLinks has the running members of a surveyed group probe each other. The word of either
// end counts, so a liar can make only its own links look missing, which it could also cut.
func findMissingLinks(ctx context.Context, conn *admin.Conn, g Group, roster admin.Roster, wait time.Duration) []Link {
	var running []route.Node
	for _, r := range g.Replicas {
		if r.Unavailable() || r.Verdict == Lying || r.ID < 0 {
			continue
		}
		n := route.Node{ID: r.ID, Node: roster.Members.Nodes[r.Seat]}
		running = append(running, n)
	}
	return sortedLinks(slices.Concat(Each(running, func(from route.Node) (links []Link) {
		others := slices.DeleteFunc(slices.Clone(running), func(n route.Node) bool { return n == from })
		if len(others) == 0 {
			return nil
		}
		for _, to := range conn.Unreached(ctx, from, g.Group, others, wait) {
			links = append(links, Link{min(from.ID, to.ID), max(from.ID, to.ID)})
		}
		return links
	})...))
}

// connected returns the nodes of the replicas that count, and that are left once one end of each missing link
// is taken for faulty. It takes the node with the most missing links first, so all links of one node
// cost one fault. For other patterns the result may be too low, but never too high.
func (g Group) connected(counts func(Replica) bool) (nodes []int) {
	for _, r := range g.Replicas {
		if counts(r) {
			nodes = append(nodes, r.ID)
		}
	}
	for {
		missing := map[int]int{}
		for _, l := range g.MissingLinks {
			if slices.Contains(nodes, l[0]) && slices.Contains(nodes, l[1]) {
				missing[l[0]]++
				missing[l[1]]++
			}
		}
		if len(missing) == 0 {
			return nodes
		}
		worst := slices.MaxFunc(nodes, func(a, b int) int { return missing[a] - missing[b] })
		nodes = slices.DeleteFunc(nodes, func(id int) bool { return id == worst })
	}
}

// discount corrects the verdict on a group for what its replicas' answers do not show: its missing
// links, and the replicas that are about to stop because their nodes have new keys.
func (g *Group) discount(retiring func(Replica) bool) {
	for seat, r := range g.Replicas {
		g.Replicas[seat].retiring = r.retiring || retiring(r)
	}
	g.setMargins()
	if g.Healthy && len(g.MissingLinks) > 0 {
		g.Healthy, g.State = false, GroupDegraded
	}
}

// setMargins counts the faults against both tolerances. A liar uses up one of each.
func (g *Group) setMargins() {
	spare := g.F - g.count(func(r Replica) bool { return r.Verdict == Lying })
	g.CanLie, g.CanLose = max(0, spare), max(0, len(g.connected(Replica.dependable))-g.Quorum)
	if spare < 0 {
		g.CanLose = 0
	}
}

func adviseOnLinks(missing []Link) string {
	if len(missing) > 1 {
		return "start any node that is down, and stop no other until the missing links work; `tagma doctor` says where to check the firewall, DNS and logs"
	}
	return fmt.Sprintf("start any node that is down, and stop no other until %v works; check the firewall, DNS and logs on both hosts", missing[0])
}
