package conn

import (
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

// dispatch hands each frame to the loop or the caller that waits for it.
func (r *Router) dispatch(received []transport.Received) {
	if r.trust.check() != nil {
		return // the known keys may have been compromised since
	}
	for _, x := range received {
		if f, err := wire.DecodeUnhashed(x.Frame); err == nil {
			r.receive(x.From, x.From.Key(), f)
		}
	}
}

// arriving tells the sessions that a frame of a node is on its way.
func (r *Router) arriving(from transport.Key, took time.Duration) {
	for _, p := range r.pool.peers {
		if p.key == auth.PublicKey(from) {
			p.inflow.Observe(uint64(r.now()), uint64(took/Tick))
		}
	}
	for _, l := range r.loops {
		for seat, member := range l.m.Config.Members {
			if l.via != nil && l.via.key == auth.PublicKey(from) || member == auth.PublicKey(from) {
				l.core.Arriving(seat, message.Ticks(took/Tick))
			}
		}
	}
}

// receive takes a frame whose sender is authenticated. A scout's key is zero, and has no seat.
func (r *Router) receive(link *transport.Link, from auth.PublicKey, f *wire.Frame) {
	if f.Cluster == control.AnyCluster {
		p, err := control.Decode(f.Cluster, f)
		if _, ok := p.Body.(*control.Lineage); ok && err == nil {
			r.questions.deliver(questionID{kind: control.Kind, link: link, nonce: p.Nonce}, 0, Answer{control: p.Body})
		}
	}
	if f.Cluster != r.table.Group(0).Config.Cluster {
		return
	}
	r.heard = true
	if x := r.subscriptions.of(f); x != nil {
		x.receive(from, f)
		return
	}
	if f.Kind == control.Kind {
		if p, err := control.Decode(f.Cluster, f); err == nil {
			r.receiveControl(link, from, p)
		}
		return
	}
	l := r.loopOf(f)
	if l != nil && f.Group != l.m.Config.Group {
		if message.Kind(f.Kind) == message.KindReply {
			l.s.path.Stray(from)
		}
		return
	}
	g := r.table.Group(f.Group)
	if g == nil {
		return
	}
	x, err := message.Decode(g.Config, f)
	if err != nil {
		if m := r.groups[f.Group]; m != nil && f.Epoch > g.Config.Epoch {
			r.askEpochs(m) // of all members, because the sender may lie
		}
		return
	}
	if e, ok := x.Epochs(); ok {
		r.table.Follow(f.Group, directory.Closings{First: e.First, List: e.Closings})
		r.publish()
	} else if x.Author() == g.Seat(from) {
		r.receiveAnswer(l, g.Config, x)
	}
}

// receiveAnswer takes a message of a member of cfg. l is nil unless it belongs to a session.
func (r *Router) receiveAnswer(l *loop, cfg *message.Config, x *message.Message) {
	from := x.Author()
	if p, ok := x.Reply(); ok {
		if l != nil {
			l.replies = append(l.replies, reply{from, p})
		} else if p.Status.Definite() || p.Status == message.NoSpace {
			r.questions.deliver(replyID(cfg, p.Session, p.Number), from, Answer{Reply: p})
		}
	} else if a, ok := x.ReadAnswer(); ok {
		if l != nil {
			l.answers = append(l.answers, readAnswer{from, a})
		} else {
			r.questions.deliver(readID(cfg, a.Nonce), from, Answer{Read: a})
		}
	} else if a, ok := x.News(); ok && l != nil {
		l.news = append(l.news, newsFrom{from, a})
	} else if p, ok := x.Report(); ok {
		r.questions.deliver(reportID(cfg, p.Nonce), from, Answer{Report: p})
	}
}

func (r *Router) receiveControl(link *transport.Link, from auth.PublicKey, p control.Packet) {
	asker := slices.IndexFunc(r.loops, func(l *loop) bool { return l.lookup.nonce == p.Nonce })
	if asker < 0 && r.questions.deliver(questionID{kind: control.Kind, link: link, nonce: p.Nonce}, 0, Answer{control: p.Body}) {
		return
	}
	switch m := p.Body.(type) {
	case *control.Hello:
		r.noteVersion(link, m.Version)
	case *control.Refusal:
		for _, l := range r.loops {
			if concernsState(m.Reason) {
				l.noteState(from, p.Group, m.Reason)
			} else if len(m.Keyspace) == 0 || slices.Equal(m.Keyspace, l.s.Name) {
				l.noteRefusal(from, p.Group, m)
			}
		}
	case *control.SignedAnswer:
		if asker >= 0 {
			r.loops[asker].receiveSigned(m)
		} else {
			r.receiveRelayed(link, p, m)
		}
	case *control.Route:
		if asker >= 0 {
			r.loops[asker].receiveRoute(link, m)
		} else if p.Nonce == r.operators.nonce {
			r.receivePolicy(link, m)
		}
	}
}
