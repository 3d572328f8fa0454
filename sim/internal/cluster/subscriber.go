package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/kv"
)

// subscribing is a watcher or an eventFollower.
type subscribing interface {
	fmt.Stringer
	wake(delay millis)
	carry(deliver func())
}

// subscriber drives the real subscription.Subscriber of one of those.
type subscriber struct {
	*subscription.Subscriber
	x       subscribing
	c       *client
	cfg     *message.Config
	nonce   uint64
	beganAt millis
	alarm   millis   // of the next step; 0: none is scheduled
	boots   []uint64 // by seat: the process to which it has a link, or 0

	taken int64   // the revision up to which it has delivered
	areas []areas // the rights that explain all its deliveries; nil before the first
}

func (x *watcher) subscribe() *subscriber {
	op := x.changesOp(kv.Position{Revision: x.from}, x.from-1, 0)
	return openSubscriber(x, x.c, subscription.Options{Op: op.Encode(), Ranges: x.spans(), Window: x.window, From: x.from})
}

// openSubscriber fills in the Config, Nonce, Keyspace and Order of o.
func openSubscriber(x subscribing, c *client, o subscription.Options) *subscriber {
	w, cfg := c.w, c.core.Config()
	s := &subscriber{x: x, c: c, cfg: cfg, nonce: w.random.Uint64(), beganAt: w.now, taken: o.From - 1}
	order := w.random.Perm(len(cfg.Members))
	if !w.oneIn(3) { // liars are the first senders and prompt witnesses
		correct := func(seat int) bool { return !s.member(seat).lies() }
		order = slices.Concat(slices.DeleteFunc(slices.Clone(order), correct), slices.DeleteFunc(order, func(seat int) bool { return !correct(seat) }))
	}
	for seat := range cfg.Members {
		s.boots = append(s.boots, s.member(seat).boots)
	}
	o.Config, o.Nonce, o.Keyspace, o.Order = cfg, s.nonce, c.space.name, order
	s.Subscriber = subscription.NewSubscriber(o, c.ticks())
	w.logf("%v subscribes from revision %d in epoch %d of group %d, in the order %v", x, o.From, cfg.Epoch, cfg.Group, order)
	s.step()
	return s
}

func (s *subscriber) member(seat int) *node { return s.c.w.net.node(s.cfg.Members[seat]) }

// owns reports whether a frame answers a request of the subscription.
func (s *subscriber) owns(f *wire.Frame) bool {
	body := wire.NewReader(f.Body)
	return (f.Kind == subscription.Kind || f.Kind == control.Kind || message.Kind(f.Kind) == message.KindReadAnswer) && body.U64() == s.nonce
}

func (s *subscriber) receive(from auth.PublicKey, f *wire.Frame) {
	seat := slices.Index(s.cfg.Members, from)
	switch {
	case seat < 0:
		return
	case f.Kind == control.Kind:
		s.Refused(seat)
	default:
		s.logUpdate(seat, f)
		s.Receive(seat, f, s.c.ticks())
	}
	s.step()
}

func (s *subscriber) logUpdate(seat int, f *wire.Frame) {
	if w := s.c.w; w.log != nil {
		if u, err := subscription.DecodeUpdate(f); err == nil {
			w.logf("%v: seat %d has status %d at revision %d, link %d %x through %d, and %d revisions after %d",
				s.x, seat, u.Status, u.Present, u.Mark.Link.Revision, u.Mark.Link.Chain[:2], u.Mark.Through, len(u.Revisions), u.After)
		}
	}
}

// step runs the subscriber and carries out its effects.
func (s *subscriber) step() {
	x, w := s.x, s.c.w
	s.follow()
	s.checkLinks()
	s.Step(s.c.ticks())
	for _, send := range s.Sends {
		to := s.cfg.Members[send.To]
		x.carry(func() { w.net.send(s.c.key, to, send.Frame) })
	}
	if s.AskEpochs {
		for _, member := range s.cfg.Members {
			w.net.send(s.c.key, member, (&message.Probe{}).Frame(s.cfg))
		}
	}
	for _, seat := range s.Accused {
		w.require(s.member(seat).lies(), "I6: %v accuses correct node %d of false events", x, s.member(seat).id)
		w.Coverage["senders accused"]++
	}
	w.Coverage["changes of the sender"] += s.SenderChanges
	s.Effects = subscription.Effects{}
	if s.Ready() || s.State() == subscription.Over {
		x.wake(0)
	}
	if due := s.Due(); due != 0 {
		s.setAlarm(millis(due-1) * tick)
	}
}

// recheck runs the subscriber as soon as its client has verified other members, as package client does.
func (s *subscriber) recheck() {
	if s.State() != subscription.Over && s.cfg != s.c.core.Config() {
		s.step()
	}
}

// follow tells the subscriber of the members that its client knows.
func (s *subscriber) follow() {
	s.Follow(s.c.core.Config())
	last := s.cfg
	if s.cfg = s.Config(); s.cfg == last {
		return
	}
	boots := make([]uint64, len(s.cfg.Members))
	for seat, key := range s.cfg.Members {
		if old := slices.Index(last.Members, key); old >= 0 {
			boots[seat] = s.boots[old]
		}
	}
	if s.boots = boots; s.State() == subscription.Open {
		s.c.w.Coverage["subscriptions carried into an epoch"]++
	}
}

func (s *subscriber) setAlarm(at millis) {
	w := s.c.w
	if w.faults.active { // so that it notices links that go down or come back
		at = min(at, w.now+second/4)
	}
	if s.alarm == 0 || at < s.alarm {
		s.alarm = at
		w.after(at-w.now, func() {
			if s.alarm == at {
				s.alarm = 0
				s.step()
			}
		})
	}
}

// checkLinks tells the subscriber of the members that have crashed or started again.
func (s *subscriber) checkLinks() {
	for seat, boot := range s.boots {
		if n := s.member(seat); n.core == nil {
			s.Disconnected(seat)
		} else if n.boots != boot {
			s.boots[seat] = n.boots
			s.Reconnected(seat)
		}
	}
}

// take returns, for a watcher, what has been verified since the last call, or nil.
func (s *subscriber) take() *handover {
	revisions, upTo, ok := s.Take()
	if s.step(); !ok {
		return nil
	}
	h := &handover{after: s.taken, upTo: upTo, askedAt: s.beganAt, by: s}
	for _, r := range revisions {
		for _, encoded := range r.Events {
			e, err := encoded.Decode()
			s.c.w.require(err == nil && e.Pair.Mod == r.Number, "watch: %v gets a malformed event in revision %d", s.x, r.Number)
			if e.Row != nil {
				s.c.w.Coverage["values by row digests"]++
			}
			if e.PreviousRow != nil {
				s.c.w.Coverage["previous values by row digests"]++
			}
			h.events = append(h.events, kv.Event{Deleted: e.Deleted, KV: kv.KV(e.Pair), Prev: (*kv.KV)(e.Previous)})
		}
	}
	s.taken = upTo
	return h
}
