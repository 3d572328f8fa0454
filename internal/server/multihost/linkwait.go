package multihost

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// absentAfter is for how long a member must keep reporting that it misses another. Its first report
// means nothing, because it probes only when it is asked.
const absentAfter = 2 * second

// maxLinkWait outlasts a stale DNS entry, which Kubernetes caches for 30 s.
const maxLinkWait = 60 * second

// linkWait decides when a node that has started has its links.
//
// A replica takes part as soon as it reaches a quorum. If a rolling restart went on then, it could
// stop a member of the only quorum that is fully connected. But a node cannot wait for all its peers
// either, or one that is dead or lies would keep every node from becoming ready. So the node
//
//  1. probes the members of its groups, and waits for each to answer once;
//  2. asks the members that have answered whom they miss;
//  3. stops waiting for a member that f+1 of them keep missing, because that member is at fault;
//  4. gives up after maxLinkWait, because a liar that answers only some nodes looks like a cut link;
//  5. never waits again once it has waited for nobody.
//
// For example, nodes 1 and 2 of four have stale addresses for each other. Nodes 0 and 3 reach both, so
// 1 and 2 keep waiting. If node 2 is down instead, 0 and 3 miss it too, and node 1 is ready after
// about 3 s.
type linkWait struct {
	active bool
	until  message.Ticks // 0 before the first round of the wait
	poll   backoff
}

// absence is a run of reports in which one member misses another.
type absence struct {
	witness, member auth.PublicKey
	first, last     message.Ticks
}

// AwaitLinks has the node test its links until AwaitedLinks is empty.
func (n *Node) AwaitLinks() {
	n.linkWait = linkWait{active: true}
	n.clock.soon()
}

// AwaitedLinks returns the members to which the node still needs a link before it is ready.
func (n *Node) AwaitedLinks() (members []auth.PublicKey) {
	if !n.linkWait.active {
		return nil
	}
	for r := range n.Replicas {
		for _, key := range n.awaitedBy(r) {
			if !slices.Contains(members, key) {
				members = append(members, key)
			}
		}
	}
	return members
}

func (e *env) awaitedBy(r *Replica) []auth.PublicKey {
	if r.Host.Plane().Retired() {
		return nil
	}
	return slices.DeleteFunc(e.unreached(r, 0), func(member auth.PublicKey) bool {
		witnesses := 0
		for _, a := range r.links().absences {
			if a.member == member && a.last-a.first >= absentAfter {
				witnesses++
			}
		}
		return witnesses >= r.Config.Size().Weak()
	})
}

// pollLinks sends the probes and questions that are due, or ends the wait.
func (n *Node) pollLinks() {
	w, awaited := &n.linkWait, n.AwaitedLinks()
	w.active, w.until = len(awaited) > 0, cmp.Or(w.until, n.clock.now+maxLinkWait)
	if w.active && n.clock.reached(w.until) {
		w.active = false
		if n.o.MissedLinks != nil {
			n.o.MissedLinks(awaited)
		}
	}
	if !w.active || !w.poll.due(&n.clock, second) {
		return
	}
	for r := range n.Replicas {
		if len(n.awaitedBy(r)) == 0 {
			continue
		}
		n.probeLinks(r)
		for seat, member := range r.Members.Nodes {
			if r.links().answered[seat] != 0 {
				n.out.send(member, control.Packet{Group: r.Group, Body: &control.GetUnreached{WithinMillis: 2 * uint64(absentAfter) * tickMillis}})
			}
		}
	}
}

// onUnreached takes another member's report for a replica, which may be nil.
func (n *Node) onUnreached(from auth.PublicKey, r *Replica, m *control.Unreached) {
	if !n.linkWait.active || r == nil || !slices.Contains(r.Config.Members, from) {
		return
	}
	links := r.links()
	links.absences = slices.DeleteFunc(links.absences, func(a absence) bool { return a.witness == from && !slices.Contains(m.Members, a.member) })
	for _, member := range n.unreached(r, 0) {
		if at := slices.IndexFunc(links.absences, func(a absence) bool { return a.witness == from && a.member == member }); at >= 0 {
			links.absences[at].last = n.clock.now
		} else if slices.Contains(m.Members, member) {
			links.absences = append(links.absences, absence{from, member, n.clock.now, n.clock.now})
		}
	}
}
