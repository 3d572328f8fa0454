package conn

import (
	"time"

	"github.com/tagma-db/tagma/internal/session"
)

// readsPerPing is how many reads of a group pay for one ping to each of its members. A short-lived client sends none.
const readsPerPing = 16

// read puts a read into the core.
func (l *loop) read(k *Call) {
	r := session.Read{Token: k.token, Op: k.Op, Deadline: k.deadline,
		Exact: k.Exact, Page: k.Page, After: k.Horizon, Yields: k.Yields}
	if k.Indexed {
		r.Kind = session.IndexedRead
	} else if k.Query {
		r.Kind = session.IndexedQuery
	}
	ordered := l.via != nil
	if k.MaxAge > 0 && !ordered && !l.s.path.IsMoving() {
		r.Stale = session.Staleness{Began: k.began, MaxAge: k.MaxAge, Era: l.r.era()}
	}
	l.core.Ask(r)
	if ordered {
		return
	}
	l.m.reads++
	if l.m.reads%readsPerPing == 0 || (k.MaxAge > 0 && !l.m.pinged) {
		l.pingMembers()
	}
}

// pingMembers measures the round trips that were not measured lately. The time of a read would include its wait for writes.
func (l *loop) pingMembers() {
	l.m.pinged = true
	for _, p := range l.m.Peers {
		if p.Connected() && l.r.claim(&p.distance.nextPing, pingInterval) {
			go l.s.ping(p)
		}
	}
}

// shareRoundTrips tells the sessions of a loop's group how far its members are.
func (l *loop) shareRoundTrips() {
	for seat, p := range l.m.Peers {
		var roundTrip time.Duration
		if l.m.pinged && p.Connected() {
			roundTrip = p.RoundTrip()
		}
		l.core.SetRoundTrip(seat, roundTrip)
	}
}

// instant reads both clocks. Unlike the ticks, they count every stall and every prompt of an SSH agent.
func (r *Router) instant() session.Instant {
	now := time.Now()
	return session.Instant{Monotonic: now.Sub(r.began), Wall: time.Duration(now.UnixNano())}
}

// era changes with the routes, and at each call of DiscardHorizons; see session.Staleness. The caller holds routing.
func (r *Router) era() uint64 { return r.table.Generation() + r.Discards() }

// DiscardHorizons makes stale reads wait for new quorum reads. It must be called when a write of this client is
// acknowledged without a reply from the group that holds it.
func (r *Router) DiscardHorizons() { r.discards.Add(1) }

// Discards counts the calls of DiscardHorizons.
func (r *Router) Discards() uint64 { return r.discards.Load() }
