package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// presenceTimeout is how long a node gets to answer, however patient the command is.
const presenceTimeout = 5 * time.Second

// PresenceTimeout returns how long a node gets to answer, given the timeout of a command.
func PresenceTimeout(timeout time.Duration) time.Duration { return min(timeout, presenceTimeout) }

// Presence holds the node keys whose holders are up.
type Presence map[auth.PublicKey]bool

// Of returns the nodes that are up with the key of their seat.
func (p Presence) Of(seats directory.Seats) (ids []int) {
	for seat, id := range seats.Nodes {
		if p[seats.Members.Nodes[seat].Key] {
			ids = append(ids, id)
		}
	}
	return ids
}

// LacksQuorum reports whether there are seats, and too few of their nodes are up.
func (p Presence) LacksQuorum(s directory.Seats) bool {
	return len(s.Nodes) > 0 && len(p.Of(s)) < s.Size().Quorum()
}

// Attendance says which nodes are up. Those that the operator calls faulty, and those whose keys
// the directory records as destroyed, count as down.
type Attendance struct {
	Presence
	Unreachable []int // that are up, but answer only through other nodes; ascending

	witnesses int // members of group 0 that this host reaches
}

// AskAttendance asks every node. Where silence would make a group look lost, or would confirm that a
// node is destroyed, it also asks through the other nodes: only this host may be cut off.
func (p Preview) AskAttendance(ctx context.Context, destroyed []int) (a Attendance, _ error) {
	if err := admin.CheckFaulty(p.Before, p.Faulty); err != nil {
		return a, err
	}
	nodes := slices.DeleteFunc(admin.NodeKeys(p.Before), func(n route.Node) bool { return p.ignores(n.ID) })
	a.Presence = p.askDirectly(ctx, nodes)
	a.witnesses = len(a.Of(p.Before.Group(0).Seats))
	relays, silent := p.chooseRelays(a.Presence, nodes, destroyed)
	if len(relays) == 0 {
		return a, admin.Interrupted(ctx)
	}
	asking, cancel := sshagent.WithTimeout(ctx, PresenceTimeout(p.Timeout))
	defer cancel()
	alive, err := p.Conn.ProbeThrough(asking, relays, silent)
	for _, n := range nodes {
		if alive[n.Key] {
			a.Presence[n.Key], a.Unreachable = true, append(a.Unreachable, n.ID)
		}
	}
	slices.Sort(a.Unreachable)
	a.Unreachable = slices.Compact(a.Unreachable)
	return a, cmp.Or(admin.Interrupted(ctx), err)
}

func (p Preview) ignores(id int) bool {
	return slices.Contains(p.Faulty, id) || p.Before.Node(id).Destroyed()
}

func (p Preview) askDirectly(ctx context.Context, nodes []route.Node) Presence {
	present, timeout := Presence{}, PresenceTimeout(p.Timeout)
	for i, answered := range Each(nodes, func(n route.Node) bool {
		asking, cancel := sshagent.WithTimeout(ctx, timeout)
		defer cancel()
		_, err := p.Conn.Ask(asking, n, 0, &control.GetProgress{})
		return err == nil
	}) {
		present[nodes[i].Key] = answered
	}
	return present
}

// chooseRelays returns the silent keys that matter, and who is to probe them: the running members
// of their own groups and of group 0 or, for those of group 0, any running nodes.
func (p Preview) chooseRelays(present Presence, nodes []route.Node, destroyed []int) (relays []admin.Relay, silent map[auth.PublicKey]bool) {
	silent = map[auth.PublicKey]bool{}
	running := slices.DeleteFunc(slices.Clone(nodes), func(n route.Node) bool { return !present[n.Key] })
	root, groupsOf := p.Before.Group(0), map[auth.PublicKey][]uint64{}
	for _, g := range p.Before.LiveGroups() {
		lost, matters := g.Condemned() || present.LacksQuorum(g.Seats) || present.LacksQuorum(g.Orders.Step.Next), false
		for _, n := range admin.Voters(g) {
			if !present[n.Key] && !p.ignores(n.ID) && (lost || slices.Contains(destroyed, n.ID)) {
				silent[n.Key], matters = true, true
			}
		}
		for i, n := range running {
			if matters && (g.Seats.Of(n.Key) >= 0 || root.Seats.Of(n.Key) >= 0 || g.ID == 0 && i < len(root.Seats.Nodes)) {
				groupsOf[n.Key] = append(groupsOf[n.Key], g.ID)
			}
		}
	}
	for _, n := range running {
		if groups := groupsOf[n.Key]; groups != nil {
			relays = append(relays, admin.Relay{Node: n, Groups: groups})
		}
	}
	return relays, silent
}

// CutOff returns a clause that names the nodes which only this host misses, or "".
func (a Attendance) CutOff() string {
	if len(a.Unreachable) == 0 {
		return ""
	}
	return fmt.Sprintf("; nodes %v answer the other nodes, but this host cannot reach them", a.Unreachable)
}
