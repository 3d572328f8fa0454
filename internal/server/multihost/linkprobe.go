package multihost

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// linkProbeNonce marks the nonce of a link probe. The bits below it are the time of sending.
	linkProbeNonce = 1 << 62
	// linkProbePause is the period in which a peer gets at most one probe, however many clients and groups ask for one.
	linkProbePause = second / 20
)

// linkProbes tests the links from one replica to the other members of its group. An open connection
// proves nothing, because a firewall may drop its packets, so a link counts only once a probe has
// come back. The probe is a Hello. It is sent only on demand [I10].
type linkProbes struct {
	epoch    uint64
	answered []message.Ticks // by seat: one more than the time of the newest probe that came back; 0: none has
	absences []absence       // for linkWait; at most one for each pair of members, by arrival
}

// links returns the probes of the replica's present epoch.
func (r *Replica) links() *linkProbes {
	if r.probes.answered == nil || r.probes.epoch != r.Config.Epoch {
		r.probes = linkProbes{epoch: r.Config.Epoch, answered: make([]message.Ticks, len(r.Config.Members))}
	}
	return &r.probes
}

// recentProbes limits the probes of all replicas together. With a limit for each replica, a client that
// asked about many groups could use up the control messages that a peer accepts from this node.
type recentProbes struct {
	until  message.Ticks
	probed map[auth.PublicKey]bool // at most the members of the node's groups
}

// probeLinks sends a probe to each other member, unless the node has just sent it one.
func (n *Node) probeLinks(r *Replica) {
	recent := &n.recentProbes
	if n.clock.now >= recent.until {
		*recent = recentProbes{until: n.clock.now + linkProbePause, probed: map[auth.PublicKey]bool{}}
	}
	for _, member := range r.Members.Nodes {
		if member.Key != n.key && !recent.probed[member.Key] {
			recent.probed[member.Key] = true
			n.out.send(member, control.Packet{Nonce: linkProbeNonce | uint64(n.clock.now), Body: &control.Hello{Version: n.dir.Version, Probe: true}})
		}
	}
}

// unreached returns the other members that have answered no probe that was sent since some time.
func (e *env) unreached(r *Replica, since message.Ticks) (members []auth.PublicKey) {
	for seat, key := range r.Config.Members {
		if key != e.key && r.links().answered[seat] <= since {
			members = append(members, key)
		}
	}
	return members
}

// onLinkAnswer takes a Hello that may answer a probe. All groups share the link.
func (n *Node) onLinkAnswer(from auth.PublicKey, nonce uint64, m *control.Hello) {
	sent := message.Ticks(nonce ^ linkProbeNonce)
	if m.Probe || sent > n.clock.now {
		return
	}
	for r := range n.Replicas {
		if seat := slices.Index(r.Config.Members, from); seat >= 0 {
			links := r.links()
			links.answered[seat] = max(links.answered[seat], sent+1)
		}
	}
}

// reportUnreached answers for a replica, which may be nil.
func (n *Node) reportUnreached(r *Replica, m *control.GetUnreached) control.Message {
	if r == nil || r.Host.Plane().Retired() {
		return &control.Refusal{Reason: control.NotServed}
	}
	n.probeLinks(r)
	return &control.Unreached{Members: n.unreached(r, n.clock.now-min(n.clock.now, message.Ticks(m.WithinMillis/tickMillis)))}
}
