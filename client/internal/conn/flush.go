package conn

import (
	"cmp"
	"time"

	"github.com/tagma-db/tagma/internal/session"
)

// latencyMemory is for how long a call's latency stands for its group's, unless a lower one follows.
const latencyMemory = time.Second

// groupLatency is the lowest latency of a group's recent calls. The zero value knows none, and gives 0.
type groupLatency struct {
	lowest time.Duration
	at     time.Time
}

func (g *groupLatency) note(now time.Time, took time.Duration) {
	if took <= g.lowest || now.Sub(g.at) > latencyMemory {
		g.lowest, g.at = took, now
	}
}

// requestKind is the kind of a loop's ordered calls.
func (l *loop) requestKind() callKind {
	if l.s.keepAlives == NoKeepAlives {
		return writeCall
	}
	return renewalCall
}

// noteArrivals tells the batcher of new calls.
func (l *loop) noteArrivals(calls []*Call) {
	count := 0
	for _, k := range calls {
		if k.watch == nil && !k.locate && !k.reach {
			count++
		}
	}
	if count > 0 {
		l.r.batcher.arrived(l.r.roundBegan, l.requestKind(), count, l.m.latency.lowest)
	}
}

// noteAnswer tells the batcher of a call that is done.
func (l *loop) noteAnswer(k *Call, d session.Completion) {
	if k.watch != nil {
		return
	}
	now, kind := l.r.roundBegan, l.requestKind()
	if d.Read {
		kind = readCall
	}
	took := min(now.Sub(k.startedAt), now.Sub(l.idleAt[kind])) // without the linger, if that is known
	l.m.latency.note(now, took)
	if !k.FanOut {
		l.r.batcher.answered(now, kind, took, l.m.latency.lowest)
	}
}

// waiting returns the queued calls of each kind that could gain by waiting for more.
func (l *loop) waiting() (queued [callKinds]int) {
	if reads, _ := l.core.PendingReads(); reads < fullSession {
		queued[readCall] = reads
	}
	if !l.core.QueueFull() {
		queued[l.requestKind()] = l.core.Queued()
	}
	return queued
}

// addLoad appends a loop's pending calls to those that the batcher decides on.
func (l *loop) addLoad(now time.Time, sessions *[callKinds][]sessionLoad) {
	var inFlight [callKinds]int
	_, inFlight[readCall] = l.core.PendingReads()
	inFlight[l.requestKind()] = l.core.Pending() - l.core.Queued()
	for kind, queued := range l.waiting() {
		if inFlight[kind] == 0 {
			l.idleAt[kind] = now
		}
		s := sessionLoad{queued: queued, inFlight: inFlight[kind], age: now.Sub(l.idleAt[kind]), group: l.m.latency.lowest}
		if callKind(kind) == writeCall {
			usual, least := l.core.Latency()
			s.usual, s.least = time.Duration(usual)*Tick, time.Duration(least)*Tick
		}
		if s.queued+s.inFlight > 0 {
			sessions[kind] = append(sessions[kind], s)
		}
	}
}

// flush ends a round. It has the loops send what the batcher does not hold, and returns the time after which
// the batcher must be asked again, or 0.
func (r *Router) flush() (linger time.Duration) {
	now := time.Now()
	for kind := range r.load {
		r.load[kind] = r.load[kind][:0]
	}
	for _, l := range r.active {
		if len(l.calls) > 0 {
			l.addLoad(now, &r.load)
		}
	}
	wait := r.batcher.hold(now, &r.load)
	for _, l := range r.active {
		if l.unflushed {
			l.flushUnlessHeld(wait)
		}
	}
	for _, d := range wait {
		if d > 0 {
			linger = min(cmp.Or(linger, d), d)
		}
	}
	return linger
}

// flushUnlessHeld sends a loop's calls of the kinds that do not wait. Reads go along with their session's writes.
func (l *loop) flushUnlessHeld(wait [callKinds]time.Duration) {
	queued, ordered := l.waiting(), l.requestKind()
	holdReads, holdWrites := wait[readCall] > 0 && queued[readCall] > 0, wait[ordered] > 0 && queued[ordered] > 0
	switch {
	case holdReads && (holdWrites || l.core.Queued() == 0):
		l.busy = true
		return
	case holdWrites:
		l.eff.Reset()
		l.core.FlushReads(&l.eff)
		l.apply()
	default:
		l.flush(l.core)
		l.unflushed = false
	}
	l.busy = l.busy || l.eff.Wake
	if l.eff.Ended {
		l.renew()
		l.busy = true
	}
}
