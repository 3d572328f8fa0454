package health

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Placement is what the directory records about a group.
type Placement struct {
	Group   uint64   `json:"group"`
	Epoch   uint64   `json:"epoch"`
	Nodes   []int    `json:"nodes"`   // by seat
	Share   float64  `json:"share"`   // of the hash space, from 0 to 1
	Policy  uint64   `json:"policy"`  // number of the policy that it has confirmed
	Changes []string `json:"changes"` // under way
	Reason  string   `json:"reason"`  // why it is starting or changing its members; empty if it is not
	Size
}

// PlacementOf describes one group of a snapshot.
func PlacementOf(s *directory.Snapshot, g *directory.Group) Placement {
	p := Placement{g.ID, g.Seats.Members.Epoch, g.Seats.Nodes, share(g.Ranges), g.Status.Policy, []string{}, planner.WhyMembers(s, g), unknownSize}
	note := func(applies bool, text string) {
		if applies {
			p.Changes = append(p.Changes, text)
		}
	}
	m := g.Orders.Move
	note(g.Condemned(), "condemned; see `tagma recover`")
	note(g.Status.Number == 0, "starting")
	note(g.Want != nil, fmt.Sprint("changing to nodes ", g.Want))
	note(g.Want == nil && g.Resizing(), "replacing a member")
	note(m.Number != 0 && m.Source == g.ID, fmt.Sprint("sending to group ", m.Target))
	note(m.Number != 0 && m.Target == g.ID, fmt.Sprint("receiving from group ", m.Source))
	note(g.Orders.Task.Number > g.Status.Task, g.Orders.Task.String())
	note(g.Status.Number != 0 && g.Status.Policy < s.Policy.Number, fmt.Sprint("applying policy ", s.Policy.Number))
	return p
}

func share(r directory.Ranges) float64 { return float64(r.Size()) / directory.Space }

// Node is what the directory records about a node.
type Node struct {
	ID           int      `json:"id"`
	Address      string   `json:"address"`
	Zone         string   `json:"zone"`
	Key          string   `json:"key"`
	Organisation string   `json:"organisation"`
	State        string   `json:"state"`
	Down         bool     `json:"down"`     // according to a quorum of group 0
	Eligible     bool     `json:"eligible"` // for group 0
	Groups       []uint64 `json:"groups"`   // in which it has or will get a seat
	Share        float64  `json:"share"`    // of the hash space that these groups own

	Drained  bool      `json:"drained"`  // it is draining, and has no seat left
	Eviction *Eviction `json:"eviction"` // nil unless it is active and down

	Capacity int    `json:"capacity"`
	Disk     string `json:"disk"` // as the directory records it: roomy, fair, tight or full
	Size

	Destroyed bool `json:"destroyed,omitempty"` // a recovery has retired its key, so it cannot start

	Convicted bool   `json:"convicted"`         // of lying, and no operator has ended that
	Removal   string `json:"removal,omitempty"` // of the seats that this costs it: done, running, queued, due, no spare, at limit or disabled

	HeldBack bool `json:"held_back,omitempty"` // its disk has room again after being full, but for a short while it gets only seats that a repair needs
}

// Nodes lists the nodes that are not removed, by ascending ID.
func Nodes(s *directory.Snapshot) []Node { return listNodes(s, removalsNow(s)) }

func listNodes(s *directory.Snapshot, removals *planner.Removals) (nodes []Node) {
	now := time.Now().UnixMilli()
	for _, n := range s.Nodes {
		x := Node{n.ID, n.Address, n.Zone, n.Key.String(), n.Organisation, n.State.String(), n.DownSince != 0, n.Eligible, append([]uint64{}, n.Groups...), 0,
			n.State == directory.Draining && len(n.Groups) == 0, evictionOf(s, n),
			s.Capacity(n.ID).Seats() / directory.SeatsPerUnit, s.Capacity(n.ID).Disk.Level.String(), unknownSize, n.Destroyed() && !s.Convicted(n.ID),
			s.Convicted(n.ID), removalOf(s, removals, n.ID), planner.HeldBack(s, n.ID, now)}
		for _, id := range n.Groups {
			x.Share += share(s.Groups[id].Ranges)
		}
		if n.State != directory.Removed {
			nodes = append(nodes, x)
		}
	}
	return nodes
}

// Move is the progress of one move. Its sizes and its time are estimates.
type Move struct {
	Move        uint64  `json:"move"`
	Source      uint64  `json:"source"`
	Target      uint64  `json:"target"`
	Share       float64 `json:"share"`
	Stage       string  `json:"stage"`
	CopiedBytes int64   `json:"copied_bytes"`
	TotalBytes  int64   `json:"total_bytes"`  // -1: unknown
	SecondsLeft int64   `json:"seconds_left"` // -1: unknown
	Reason      string  `json:"reason"`
}

// Moves asks the source of every move how far it is. The timeout applies to each query.
func Moves(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, timeout time.Duration) []Move {
	sources := slices.DeleteFunc(s.LiveGroups(), func(g *directory.Group) bool { return g.Orders.Move.Number == 0 || g.Orders.Move.Source != g.ID })
	return EachGroup(sources, func(g *directory.Group) Move {
		x := g.Orders.Move
		m := Move{x.Number, x.Source, x.Target, share(x.Ranges), x.Stage.String(), 0, -1, -1, planner.WhyMove(s, &x)}
		if x.Stage != directory.Copying {
			return m
		}
		asking, cancel := sshagent.WithTimeout(ctx, min(timeout, time.Second))
		defer cancel()
		var copied []uint64
		for id, p := range conn.Progress(asking, g.ID) {
			if p.Status.Move == x.Number && slices.Contains(g.Seats.Nodes, id) {
				copied = append(copied, p.Bytes)
			}
		}
		m.CopiedBytes = int64(vouched(copied, g.Seats.Size()))
		listing, cancel := sshagent.WithTimeout(ctx, timeout)
		defer cancel()
		if keyspaces, err := conn.Keyspaces(listing, g.ID, x.Ranges); err == nil {
			var stored int64
			for _, k := range keyspaces {
				stored += k.Bytes
			}
			m.estimate(stored, time.Since(time.UnixMilli(x.Started)))
		}
		return m
	})
}

// estimate assumes that the move keeps its average rate. Rows that are written
// meanwhile are copied again, so more may be copied than is stored, and the time left is then unknown.
func (m *Move) estimate(stored int64, elapsed time.Duration) {
	m.TotalBytes = max(stored, m.CopiedBytes)
	if m.CopiedBytes > 0 && m.CopiedBytes < stored && elapsed > 0 {
		m.SecondsLeft = int64(elapsed.Seconds() * float64(m.TotalBytes-m.CopiedBytes) / float64(m.CopiedBytes))
	}
}

func (m Move) String() string {
	text := fmt.Sprintf("move %d from group %d to group %d: %s", m.Move, m.Source, m.Target, m.Stage)
	if m.TotalBytes >= 0 || m.CopiedBytes > 0 {
		text += ", " + describeProgress(m.CopiedBytes, m.TotalBytes)
	}
	text += describeTimeLeft(m.SecondsLeft)
	if m.Reason != "" {
		text += " (" + m.Reason + ")"
	}
	return text
}

// Bytes formats a size for people.
func Bytes(n int64) string {
	for i, unit := range slices.Backward([]string{"KiB", "MiB", "GiB", "TiB"}) {
		if factor := int64(1) << (10 * (i + 1)); n >= factor {
			return fmt.Sprintf("%.1f %s", float64(n)/float64(factor), unit)
		}
	}
	return fmt.Sprintf("%d B", n)
}

const concurrentQueries = 32

// EachGroup queries a bounded number of groups at a time, and returns the results in order.
func EachGroup[T any](groups []*directory.Group, query func(*directory.Group) T) []T {
	return Each(groups, query)
}

// Each runs a bounded number of queries at a time, and returns the results in order.
func Each[S, T any](subjects []S, query func(S) T) []T {
	return async.Map(subjects, concurrentQueries, query)
}

// Learner describes the node that is about to join a group, as a clause to append to
// the group's change. It returns "" if there is none.
func Learner(ctx context.Context, conn *admin.Conn, g *directory.Group) string {
	ctx, cancel := sshagent.WithTimeout(ctx, time.Second)
	defer cancel()
	for _, id := range g.Orders.Step.Next.Nodes {
		if slices.Contains(g.Seats.Nodes, id) {
			continue
		}
		if p, ok := conn.Progress(ctx, g.ID)[id]; ok {
			return fmt.Sprintf("; node %d has fetched %s", id, Bytes(int64(p.Bytes)))
		}
		return fmt.Sprintf("; waiting for node %d", id)
	}
	return ""
}
