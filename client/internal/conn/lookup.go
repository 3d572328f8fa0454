package conn

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

const (
	confirmTicks = 100 // for which a confirmed route counts as current, and a confirmation may take
	locateTime   = 2 * time.Second
)

// lookup is one keyspace's requests for its route.
type lookup struct {
	nonce uint64
	asked map[*transport.Link]message.Ticks // unanswered; at most one entry per connected peer

	heard      []*transport.Link // that have answered in the running confirmation; at most f+1
	giveUpAt   message.Ticks     // of the running confirmation; 0: there is none
	validUntil message.Ticks     // of the last one
}

func newLookup() lookup {
	return lookup{nonce: rand.Uint64(), asked: map[*transport.Link]message.Ticks{}}
}

// follow moves the sessions to the group and epoch that the path has chosen. Answers
// that came before must not count together with those of the new members.
func (l *loop) follow() {
	old := l.m
	if l.m = l.s.resolve(); l.m.Config == old.Config {
		l.share(l.core)
		return
	}
	if l.m.Config.Cluster != old.Config.Cluster {
		l.restart()
	} else if l.s.path.Group().RolledBack(old.Config.Group) {
		l.s.rollBack()
	}
	for _, core := range append(l.over, l.core) {
		core.Follow(l.m.Config)
		l.share(core)
	}
	l.replies, l.answers, l.news, l.joining = nil, nil, nil, true
	l.schedule()
	clear(l.obstacles.replies)
	if l.m.Config.Group != old.Config.Group && !l.s.path.IsMoving() { // the refusals were about an outdated route
		clear(l.obstacles.reasons)
	}
	l.r.notify()
}

// steer carries out the path's decisions, and reports whether it wants the clock.
func (l *loop) steer(now message.Ticks) bool {
	calls := len(l.calls) + len(l.held)
	count, settled := l.m.connected()
	s := route.Situation{Waiting: calls > 1 || calls == 1 && l.calls[l.watching] == nil}
	if size := l.m.Config.Size(); calls > 0 && settled && l.via == nil {
		s.Lost = count < size.Quorum() || len(l.r.coordinators) > 0 && len(l.r.candidates(l.m, l.via != nil)) == 0
	}
	if calls > 0 && l.m.guessed && len(l.r.pool.override) > 0 && l.m.failing(transport.RefusedKey, time.Second) > 0 {
		l.s.path.Doubt() // the address may be that of another node ID
	}
	a := l.s.path.Step(now, s)
	if a.Explore {
		l.r.pool.explore(l.r.table)
	}
	if s.Lost {
		l.r.startSearch()
	}
	if a.Refresh != nil {
		if up := l.r.pool.up(); len(up) > 0 {
			l.askRoute(up[(a.Turn+int(l.lookup.nonce>>48))%len(up)], now)
		}
	}
	if l.follow(); l.joining {
		// Frames for the new members were lost if their links were still being made.
		if count, settled := l.m.connected(); !settled || count < l.m.Config.Size().Quorum() {
			l.missed = true
		} else {
			a.Resend, l.joining, l.missed = a.Resend || l.missed, false, false
		}
	}
	if a.Resend {
		l.core.Resend()
	}
	l.noteReconnects()
	return a.Wake
}

// connection identifies one connection to a member. A member that moves gets another Peer.
type connection struct {
	peer   *Peer
	number uint64 // see Peer.connects
}

// noteReconnects tells the sessions of the members that may have missed frames.
func (l *loop) noteReconnects() {
	if len(l.connects) != len(l.m.Peers) {
		l.connects = make([]connection, len(l.m.Peers))
	}
	for seat, p := range l.m.Peers {
		if now := (connection{p, p.connects.Load()}); now != l.connects[seat] && now.number > 0 {
			l.connects[seat] = now
			l.noteLoss(seat)
		}
	}
}

// noteLoss has the sessions repeat their requests to a member.
func (l *loop) noteLoss(seat int) {
	for _, core := range append(l.over, l.core) {
		core.Reconnected(seat)
	}
}

func (l *loop) askRoute(p *Peer, now message.Ticks) {
	for link := range l.lookup.asked {
		if !link.Connected() {
			delete(l.lookup.asked, link)
		}
	}
	l.lookup.asked[p.Link] = now
	l.r.sends.Send(p.Link, control.Packet{Nonce: l.lookup.nonce, Body: l.s.path.Request()}.Frame(l.m.Config.Cluster).Raw())
}

// receiveRoute verifies one answer per request, so that no node can keep the client busy.
func (l *loop) receiveRoute(link *transport.Link, answer *control.Route) {
	k, r := &l.lookup, l.r
	if _, ok := k.asked[link]; !ok {
		return
	}
	delete(k.asked, link)
	epoch := r.table.Group(0).Config.Epoch
	err := r.learnRoute(answer)
	if len(answer.Rows) == 0 && r.table.Group(0).Config.Epoch > epoch {
		l.s.path.Doubt() // more closings may follow
	} else if err == nil && k.giveUpAt != 0 && !slices.Contains(k.heard, link) {
		k.heard = append(k.heard, link)
	}
	l.schedule()
}

// confirmed reports whether f+1 nodes have just sent the route and the policy, or as many
// as answer in time. If not, it asks them.
func (l *loop) confirmed(now message.Ticks) bool {
	k := &l.lookup
	if now < k.validUntil {
		return true
	}
	if k.giveUpAt == 0 || now > k.giveUpAt+confirmTicks {
		k.heard, k.giveUpAt = nil, now+confirmTicks
	}
	up, size := l.r.pool.up(), l.m.Config.Size()
	_, settled := l.m.connected()
	if n := len(k.heard); n >= size.Weak() || n > 0 && (settled && n >= len(up) || now >= k.giveUpAt) {
		k.heard, k.giveUpAt, k.validUntil = nil, 0, now+confirmTicks
		return true
	}
	for _, p := range up[:min(len(up), int(size))] {
		if at, waiting := k.asked[p.Link]; !slices.Contains(k.heard, p.Link) && (!waiting || now > at+confirmTicks/4) {
			l.askRoute(p, now)
		}
	}
	return false
}

// located reports whether waiting any longer is unlikely to find better members.
func (l *loop) located(now message.Ticks) bool {
	count, settled := l.m.connected()
	lost := count < l.m.Config.Size().Weak()
	if !settled {
		return false
	}
	if lost && len(l.r.pool.up()) == 0 {
		if !slices.ContainsFunc(l.r.pool.peers, (*Peer).connecting) {
			l.r.pool.explore(l.r.table)
		}
		return !slices.ContainsFunc(l.r.pool.peers, (*Peer).connecting)
	}
	return l.s.path.IsPinned() && !lost && !l.m.guessed || l.confirmed(now)
}

// locate has the route checked, for questions that members answer whether or not they
// serve the keyspace. It uses at most half of the context's time.
func (s *Keyspace) locate(ctx context.Context) <-chan Outcome {
	wait := min(locateTime, s.Router.Timeout/2)
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2)
	}
	k := &Call{locate: true, deadline: s.Router.ticksAt(time.Now().Add(wait)), done: make(chan Outcome, 1)}
	if !s.hand(k) {
		k.done <- Outcome{Err: ErrClosed}
	}
	return k.done
}
