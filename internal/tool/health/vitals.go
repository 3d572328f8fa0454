package health

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Vitals is a node's account of itself, with the local times between which it was taken.
type Vitals struct {
	control.Vitals
	Asked    time.Time `json:"asked"`
	Answered time.Time `json:"answered"`
}

// VitalsByNode has an entry for the ID of each node that answered.
type VitalsByNode map[int]*Vitals

// AskVitals queries every node.
func AskVitals(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, timeout time.Duration) VitalsByNode {
	return askVitals(ctx, conn, s.Nodes, timeout)
}

// AskAudits asks the nodes that have just reported their vitals about their audit logs. It has an
// entry for the ID of each that answered.
func AskAudits(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, running VitalsByNode, timeout time.Duration) map[int]control.Audit {
	return askRunning[control.Audit](ctx, conn, s, running, timeout, &control.GetAudit{})
}

// askRunning returns the answers of type A, by node ID.
func askRunning[A any, P interface {
	*A
	control.Message
}](ctx context.Context, conn *admin.Conn, s *directory.Snapshot, running VitalsByNode, timeout time.Duration, question control.Message) map[int]A {
	return askNodes[A, P](ctx, conn, s, func(id int) bool { return running[id] != nil }, timeout, question)
}

// askNodes is askRunning for the nodes that a function selects.
func askNodes[A any, P interface {
	*A
	control.Message
}](ctx context.Context, conn *admin.Conn, s *directory.Snapshot, selected func(id int) bool, timeout time.Duration, question control.Message) map[int]A {
	all := map[int]A{}
	for id, m := range Each(s.Nodes, func(n *directory.Node) P {
		if !selected(n.ID) {
			return nil
		}
		asking, cancel := sshagent.WithTimeout(ctx, timeout)
		defer cancel()
		answer, _ := conn.Ask(asking, route.Node{ID: n.ID, Node: n.Node}, 0, question)
		m, _ := answer.(P)
		return m
	}) {
		if m != nil {
			all[id] = *m
		}
	}
	return all
}

func askVitals(ctx context.Context, conn *admin.Conn, nodes []*directory.Node, timeout time.Duration) VitalsByNode {
	all := VitalsByNode{}
	for i, v := range Each(nodes, func(n *directory.Node) *Vitals {
		if n.State == directory.Removed {
			return nil
		}
		asking, cancel := sshagent.WithTimeout(ctx, timeout)
		defer cancel()
		asked := time.Now()
		answer, _ := conn.Ask(asking, route.Node{ID: n.ID, Node: n.Node}, 0, &control.GetVitals{})
		v, ok := answer.(*control.Vitals)
		if !ok {
			return nil
		}
		v.Build = OneLine(v.Build)
		return &Vitals{*v, asked, time.Now()}
	}) {
		if v != nil {
			all[nodes[i].ID] = v
		}
	}
	return all
}

// CustomMachine reports whether most answers deny that the cluster is a key-value store.
// Tools must not send key-value reads then: another machine could take one for a write.
func (all VitalsByNode) CustomMachine() bool {
	custom := 0
	for _, v := range all {
		if v.CustomMachine {
			custom++
		}
	}
	return 2*custom > len(all)
}

// Load is what one group did between two queries.
type Load struct {
	Writes        uint64 `json:"writes"`     // ordered operations per second
	Reads         uint64 `json:"reads"`      // other operations per second
	LatencyMicros uint64 `json:"latency_us"` // mean of its nodes' ordered requests; 0: there were none
}

// LoadOf takes each figure as the (f+1)-th highest among the members, so that faulty
// ones cannot inflate it.
func LoadOf(g *directory.Group, before, after VitalsByNode) Load {
	var writes, reads, latencies []uint64
	isGroup := func(x control.GroupLoad) bool { return x.Group == g.ID }
	for _, id := range g.Seats.Nodes {
		a, b := before[id], after[id]
		if a == nil || b == nil || b.UptimeMillis <= a.UptimeMillis {
			continue
		}
		if b.Requests > a.Requests && b.RequestMicros > a.RequestMicros {
			latencies = append(latencies, (b.RequestMicros-a.RequestMicros)/(b.Requests-a.Requests))
		}
		elapsed := uint64(max(1, b.UptimeMillis-a.UptimeMillis))
		rate := func(from, to uint64) uint64 { return ((to-min(from, to))*1000 + elapsed/2) / elapsed }
		if i, j := slices.IndexFunc(a.Groups, isGroup), slices.IndexFunc(b.Groups, isGroup); i >= 0 && j >= 0 {
			writes = append(writes, rate(a.Groups[i].Ordered, b.Groups[j].Ordered))
			reads = append(reads, rate(a.Groups[i].Reads, b.Groups[j].Reads))
		}
	}
	n := g.Seats.Size()
	return Load{vouched(writes, n), vouched(reads, n), vouched(latencies, n)}
}

// Keyspace is the owner and size of a keyspace.
type Keyspace struct {
	Name     string `json:"name"`
	Group    uint64 `json:"group"`
	Bytes    int64  `json:"bytes"`
	Position uint64 `json:"position"` // in the hash space

	// Only the entry of a table has these; see FoldTables.
	Table     string   `json:"table,omitempty"`    // its own name
	Parent    string   `json:"keyspace,omitempty"` // the keyspace in which it was created
	Keyspaces int      `json:"keyspaces,omitempty"`
	Groups    []uint64 `json:"groups,omitempty"` // ascending
}

// GroupKeyspaces is one group's answer to ListKeyspaces.
type GroupKeyspaces struct {
	Group     uint64
	Keyspaces []control.KeyspaceUsage // by ascending hash
	Err       error
}

// ListKeyspaces asks all groups for the keyspaces that conn may see.
func ListKeyspaces(ctx context.Context, conn *admin.Conn, s *directory.Snapshot) []GroupKeyspaces {
	return EachGroup(s.LiveGroups(), func(g *directory.Group) GroupKeyspaces {
		keyspaces, err := conn.Keyspaces(ctx, g.ID, g.Ranges)
		return GroupKeyspaces{g.ID, keyspaces, err}
	})
}

// LargestKeyspaces returns up to limit keyspaces that conn may see, by descending size.
// The list is not complete if it was cut, or if a group did not supply its names.
func LargestKeyspaces(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, limit int) (list []Keyspace, complete bool) {
	list, complete = namedKeyspaces(ctx, conn, s)
	return largest(list, limit, complete)
}

func namedKeyspaces(ctx context.Context, conn *admin.Conn, s *directory.Snapshot) (list []Keyspace, complete bool) {
	complete = true
	for _, l := range ListKeyspaces(ctx, conn, s) {
		complete = complete && l.Err == nil
		for _, k := range l.Keyspaces {
			if k.Name == "" {
				complete = false
			} else if !k.Deleting {
				list = append(list, Keyspace{Name: k.Name, Group: l.Group, Bytes: k.Bytes, Position: directory.Position([]byte(k.Name))})
			}
		}
	}
	return list, complete
}
