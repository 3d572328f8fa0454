package health

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Size is what a group holds and serves, or the sum over a node's groups. Both figures are -1 if unknown.
type Size struct {
	Bytes int64   `json:"bytes"` // keys and values, history included
	Load  float64 `json:"load"`  // operations per second, averaged over about two minutes
}

var unknownSize = Size{-1, -1}

// Columns returns both figures for a listing, separated by a tab.
func (x Size) Columns() string {
	if x == unknownSize {
		return "-\t-"
	}
	return fmt.Sprintf("%s\t%.0f/s", Bytes(x.Bytes), x.Load)
}

// Sizes has an entry for each group of which f+1 members have answered.
type Sizes map[uint64]directory.Usage

// AskSizes queries the nodes that have a seat. It takes each figure as the (f+1)-th highest
// among the members, so that faulty ones cannot inflate it.
func AskSizes(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, timeout time.Duration) Sizes {
	answers := Each(s.Nodes, func(n *directory.Node) []control.GroupSize {
		if len(n.Groups) == 0 {
			return nil
		}
		asking, cancel := sshagent.WithTimeout(ctx, min(timeout, time.Second))
		defer cancel()
		answer, _ := conn.Ask(asking, route.Node{ID: n.ID, Node: n.Node}, 0, &control.GetSizes{})
		if m, ok := answer.(*control.Sizes); ok {
			return m.Groups
		}
		return nil
	})
	sizes := Sizes{}
	for _, g := range s.LiveGroups() {
		var bytes, loads []uint64
		for _, id := range g.Seats.Nodes {
			if at := slices.IndexFunc(answers[id], func(x control.GroupSize) bool { return x.Group == g.ID }); at >= 0 {
				bytes, loads = append(bytes, uint64(answers[id][at].Usage.Bytes)), append(loads, uint64(answers[id][at].Usage.Load))
			}
		}
		if n := g.Seats.Size(); len(bytes) >= n.Weak() {
			sizes[g.ID] = directory.Usage{Bytes: int64(vouched(bytes, n)), Load: int64(vouched(loads, n))}
		} else if len(g.Ranges) == 0 {
			sizes[g.ID] = directory.Usage{}
		}
	}
	return sizes
}

// Of returns the sum over some groups.
func (all Sizes) Of(groups ...uint64) Size {
	var sum directory.Usage
	for _, id := range groups {
		u, known := all[id]
		if !known {
			return unknownSize
		}
		sum = sum.Plus(u)
	}
	return Size{sum.Bytes, float64(sum.Load) / directory.OpsPerSecond}
}

// asReports returns the directory with these sizes in place of the reports that only group 0 has, so that
// a removal is judged as the planner judges it.
func (all Sizes) asReports(s *directory.Snapshot) *directory.Snapshot {
	loads := directory.Loads{}
	for _, g := range s.LiveGroups() {
		loads[g.ID] = &directory.LoadReport{Total: all[g.ID], Basis: directory.Basis{Served: g.Ranges.Digest()}}
	}
	return s.WithLoads(loads)
}

// Nodes is the function of that name, with sizes.
func (all Sizes) Nodes(s *directory.Snapshot) []Node { return all.addTo(Nodes(all.asReports(s))) }

func (all Sizes) addTo(nodes []Node) []Node {
	for i := range nodes {
		nodes[i].Size = all.Of(nodes[i].Groups...)
	}
	return nodes
}

// PlacementOf is the function of that name, with the size.
func (all Sizes) PlacementOf(s *directory.Snapshot, g *directory.Group) Placement {
	p := PlacementOf(s, g)
	p.Size = all.Of(g.ID)
	return p
}
