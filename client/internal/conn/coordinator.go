package conn

import (
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// candidates returns the connected nodes that may coordinate, best first. There are none
// while the client should talk to the members itself.
func (r *Router) candidates(m *Members, relaying bool) (peers []*Peer) {
	if len(r.coordinators) == 0 {
		if count, settled := m.connected(); count >= m.Config.Size().Quorum() || !settled && !relaying {
			return nil
		}
		return slices.DeleteFunc(r.pool.up(), (*Peer).scout)
	}
	waiting := false
	for _, id := range r.coordinators {
		if n, known := r.table.Node(id); known {
			p := r.pool.node(n)
			p.used, waiting = time.Now(), waiting || !relaying && p.connecting()
			if p.Connected() && !waiting {
				peers = append(peers, p)
			}
		}
	}
	return peers
}

// coordinate sets via, and resends what is in flight when that changes.
func (l *loop) coordinate(now message.Ticks) {
	peers := l.r.candidates(l.m, l.via != nil)
	if len(peers) == 0 && l.via == nil || len(l.calls)+len(l.held) == 0 {
		return
	}
	var waited route.Ages
	if k := l.calls[l.watching]; k != nil {
		waited.Watch = now - k.started
	}
	for _, core := range append(l.over, l.core) {
		oldest, unexplained := core.Waited()
		waited.InFlight, waited.Request = max(waited.InFlight, oldest), max(waited.Request, unexplained)
	}
	keys := make([]auth.PublicKey, len(peers))
	for i, p := range peers {
		keys[i] = p.key
	}
	probe, before := l.coordinator.Step(now, l.m.Config, keys, waited), l.via
	key, healthy := l.coordinator.Node()
	l.via = nil
	if at := slices.Index(keys, key); healthy {
		l.via, peers[at].used = peers[at], time.Now()
	} else if probe != nil {
		l.forward(peers[at], probe)
	}
	if l.via != before {
		for _, core := range append(l.over, l.core) {
			core.Relay(l.via != nil)
			core.Resend()
		}
	}
}

// sendable reports whether an operation that is sent now can be answered.
func (l *loop) sendable() bool {
	count, settled := l.m.connected()
	return l.s.path.Known() && l.r.trust.check() == nil && (l.via != nil || len(l.r.coordinators) == 0 && settled && count >= l.m.Config.Size().Weak())
}

// transmit sends a core's frame. The core repeats a frame that is lost.
func (l *loop) transmit(s message.Send) {
	if l.via != nil {
		l.forward(l.via, s.Frame)
	} else if len(l.r.coordinators) == 0 {
		for seat, link := range l.m.links {
			if s.To != message.ToAll && s.To != seat {
				continue
			}
			switch p := l.m.Peers[seat]; {
			case l.r.sends.Offer(link, s.Frame.Raw()):
			case link.Connected(): // its queue is full; noteReconnects covers a link that is down
				l.noteLoss(seat)
			case p.onFirstAttempt():
				l.r.early.add(p, s.Frame.Raw())
			}
		}
	}
}

func (l *loop) forward(via *Peer, f *wire.Frame) {
	if m := l.coordinator.Forward(f); m != nil {
		l.r.sends.Offer(via.Link, control.Packet{Group: l.m.Config.Group, Nonce: l.lookup.nonce, Body: m}.Frame(f.Cluster).Raw())
	}
}

// receiveSigned takes an answer that came through a coordinator.
func (l *loop) receiveSigned(a *control.SignedAnswer) {
	f := l.coordinator.Open(l.m.Config, a)
	if f == nil {
		return
	}
	if l.schedule(); f.Kind == control.Kind {
		p, err := control.Decode(l.m.Config.Cluster, f)
		if refusal, ok := p.Body.(*control.Refusal); ok && err == nil {
			if concernsState(refusal.Reason) {
				l.noteState(a.Member, p.Group, refusal.Reason)
			} else {
				l.s.path.Refused(a.Member, p.Group, refusal)
			}
		}
		return
	}
	if f.Group == l.m.Config.Group && f.Epoch > l.m.Config.Epoch {
		l.s.path.Doubt()
	}
	l.r.receive(nil, a.Member, f)
}

// notSent explains why a call was never sendable.
func (l *loop) notSent() *Error {
	switch refusal := l.unwelcome(0); {
	case refusal != nil:
		return refusal
	case len(l.r.pool.up()) > 0 && !l.s.path.Known() && l.r.search.refusal == "":
		return notDone("see `tagma status`", "not sent: no node has sent a current route in time")
	case len(l.r.coordinators) > 0 && l.r.search.refusal == "":
		return notDone("check the node IDs, and give the address of a node that was added later; see `tagma status`",
			fmt.Sprintf("not sent: none of the coordinators %v has relayed answers from a quorum of group %d", l.r.coordinators, l.m.Config.Group))
	}
	return notDone(l.r.unreached(l.m), "not sent: "+l.m.Reachable())
}
