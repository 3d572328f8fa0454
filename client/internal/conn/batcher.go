package conn

import "time"

// A request or a Read costs the replicas about the same however many operations it holds, and so does a TLS write
// however many frames it holds. Callers that are answered together tend to return together, but in a table each
// returns to another shard, and in a large cluster to another group. So one batcher decides for all sessions:
//
//  1. An answer starts a linger. Calls that arrive at any other time are sent at once.
//  2. The linger lasts until 15/16 of the answered callers have returned. A single caller thus never waits.
//  3. If several sessions are busy, their answers arrive one after the other. The linger then also lasts until 7/8
//     of the callers are queued, counting those whose answers are about to arrive. The last callers then wait together.
//  4. Each caller adds 0.1 ms to its limit, up to 25 ms. It ignores a group that is much slower than another, and
//     calls that are overdue.
//
// For example, 64 callers read from 64 shards. The first answers start a linger, the others follow within 2 ms, and
// when 60 callers are back their reads leave together. Without it, each read would leave by itself.
//
// Reads and writes linger separately, because reads are answered sooner. Renewals of leases must not wait for
// either, so they linger only for each other, and only by rule 2.

const (
	lingerPerCall = 100 * time.Microsecond // time allowed for each answered caller to return
	shortLinger   = 5 * time.Millisecond   // the limit for callers that do not return together, and for reads beside writes
	maxLinger     = 25 * time.Millisecond

	// Overloaded replicas spread their answers over a longer time, and smaller requests would add to their load.
	// While all busy sessions find them overloaded, these limits apply to rule 3.
	overloadLingerPerCall = time.Millisecond
	maxOverloadLinger     = 250 * time.Millisecond

	fullSession = 256 // queued calls that one session sends whatever the batcher says
	fullBatch   = 512 // likewise, over all sessions, unless the replicas are overloaded

	wholeCaller = 16 // the unit of linger.expected
)

type callKind uint8

const (
	readCall callKind = iota
	writeCall
	renewalCall
	callKinds
)

// alternatives returns the kinds of call that the same callers make.
func (k callKind) alternatives() []callKind {
	if k == renewalCall {
		return []callKind{renewalCall}
	}
	return []callKind{readCall, writeCall}
}

// batcher decides when queued calls are sent. The zero value sends them at once.
type batcher [callKinds]linger

// linger holds back the calls of one kind.
type linger struct {
	took  time.Duration // for the last call of its kind that counted
	ended time.Time     // of the previous linger
	early int           // calls that have arrived between ended and began

	callers    int // that were answered since it began; 0: it is not running
	expected   int // callers still to wait for, in sixteenths
	began      time.Time
	answeredAt time.Time     // of the last of those callers; zero: all are left from the previous linger
	until      time.Time     // it is over after that, even if nobody has looked
	holding    bool          // it has made calls wait, so hold is asked again when their time is over
	group      time.Duration // the latency of the quickest group that has answered them
	landing    time.Duration // the limit of rule 3; 0: that does not apply
	most       int           // writes that were queued or due at once; a writer may read before it writes again
}

// sessionLoad is one session's calls of one kind.
type sessionLoad struct {
	queued, inFlight int
	age              time.Duration // for which it has had calls in flight
	group            time.Duration // the latency of its group
	usual, least     time.Duration // of its own writes; what lies between is due to load, and not to distance
}

// isMuchSlower compares two latencies.
func isMuchSlower(a, b time.Duration) bool { return a > 2*b+shortLinger }

// answered records that a group with some latency has answered a caller.
func (b *batcher) answered(now time.Time, kind callKind, took, group time.Duration) {
	for _, next := range kind.alternatives() {
		if b[next].answered(now, group) && next == kind {
			b[next].took = took
		}
	}
}

// arrived records so many new calls for a group.
func (b *batcher) arrived(now time.Time, kind callKind, calls int, group time.Duration) {
	for _, other := range kind.alternatives() {
		l := &b[other]
		l.review(now, group)
		if l.callers == 0 {
			l.early += calls
		} else {
			l.expected = max(l.expected-calls*wholeCaller, 0)
		}
	}
}

// hold returns how much longer the queued calls of each kind wait; 0 means that they are sent now.
func (b *batcher) hold(now time.Time, sessions *[callKinds][]sessionLoad) (wait [callKinds]time.Duration) {
	wait[writeCall] = b[writeCall].hold(now, sessions[writeCall], writeCall, maxOverloadLinger)
	readLimit := maxLinger
	if wait[writeCall] > 0 {
		readLimit = shortLinger
	}
	wait[readCall] = b[readCall].hold(now, sessions[readCall], readCall, readLimit)
	wait[renewalCall] = b[renewalCall].hold(now, sessions[renewalCall], renewalCall, maxLinger)
	return wait
}

// review ends a linger that is over, or that is for much slower groups than one which is now in use.
func (l *linger) review(now time.Time, group time.Duration) {
	switch {
	case l.callers == 0:
	case now.After(l.until) && !l.holding: // or the calls that it holds would wait for the next one too
		l.end(l.until)
	case isMuchSlower(l.group, group):
		l.end(now)
	}
}

func (l *linger) end(now time.Time) { *l = linger{took: l.took, ended: now} }

// answered reports whether the caller counts.
func (l *linger) answered(now time.Time, group time.Duration) bool {
	l.review(now, group)
	if l.callers == 0 {
		l.began, l.group = now, group
	}
	if isMuchSlower(group, l.group) {
		return false
	}
	l.callers++
	l.expected += wholeCaller - 1
	l.answeredAt, l.group = now, min(l.group, group)
	l.extend(l.began.Add(l.returnTime()))
	return true
}

func (l *linger) extend(until time.Time) {
	if until.After(l.until) {
		l.until = until
	}
}

// returnTime is the limit of rule 2.
//
// Callers behind a gateway return slowly, so it can be longer for them. Waiting is of no use if calls arrive
// whether or not others were answered. The longer limit therefore counts only the answered callers in excess of the calls
// that have arrived since the last linger, and exceeds shortLinger by at most the time since then, which under load is one latency.
func (l *linger) returnTime() time.Duration {
	short := min(time.Duration(l.callers)*lingerPerCall, shortLinger)
	long := min(time.Duration(l.callers-l.early)*2*lingerPerCall, shortLinger+min(l.began.Sub(l.ended), maxLinger-shortLinger))
	return max(short, long)
}

// hold returns how much longer the queued calls wait, within a limit on the whole linger. It is 0 if there are none.
func (l *linger) hold(now time.Time, sessions []sessionLoad, kind callKind, limit time.Duration) time.Duration {
	if l.callers == 0 {
		return 0
	}
	load := l.sum(sessions)
	if kind == writeCall {
		l.most = max(l.most, load.queued+load.due)
	}
	var lasts time.Duration
	if kind != renewalCall {
		lasts = l.landingTime(now, load)
	}
	if l.expected >= wholeCaller && load.queued < fullBatch {
		lasts = max(lasts, l.returnTime())
	}
	end := l.began.Add(min(lasts, limit))
	l.extend(end)
	l.holding = load.waiting
	switch {
	case !load.waiting:
		return 0
	case end.After(now):
		return end.Sub(now)
	}
	l.release(now)
	return 0
}

// release ends a linger whose calls are sent now. By rule 3, the callers that it still expects get another.
func (l *linger) release(now time.Time) {
	last := *l
	l.end(now)
	if last.landing > 0 && last.expected >= wholeCaller && !last.answeredAt.IsZero() {
		l.callers, l.expected, l.group = last.expected/wholeCaller, last.expected, last.group
		l.began, l.until = now, now.Add(last.landing)
	}
}

// totalLoad sums up the sessions that a linger does not ignore.
type totalLoad struct {
	waiting          bool // any session has queued calls, even one that is ignored
	sessions         int
	queued, inFlight int
	due              int           // calls in flight whose answers may arrive within a linger
	limit            time.Duration // for rule 3
}

func (l *linger) sum(sessions []sessionLoad) (t totalLoad) {
	counts := func(s sessionLoad) bool { return !isMuchSlower(s.group, l.group) && !isMuchSlower(s.age, l.took) }
	usual, least := time.Hour, time.Hour
	for _, s := range sessions {
		t.waiting = t.waiting || s.queued > 0
		if counts(s) {
			t.sessions++
			t.queued += s.queued
			t.inFlight += s.inFlight
			usual, least = min(usual, s.usual), min(least, s.least)
		}
	}
	callers := time.Duration(max(t.queued+t.inFlight+l.expected/wholeCaller, l.most))
	if t.queued < fullBatch {
		t.limit = min(callers*lingerPerCall, maxLinger)
	}
	if queueing := usual - least; 2*queueing > maxLinger {
		t.limit = max(t.limit, min(callers*overloadLingerPerCall, 2*queueing, maxOverloadLinger))
	}
	for _, s := range sessions {
		if counts(s) && s.age+max(t.limit, maxLinger) >= l.took {
			t.due += s.inFlight
		}
	}
	return t
}

// landingTime returns how long the linger lasts by rule 3.
func (l *linger) landingTime(now time.Time, load totalLoad) time.Duration {
	if load.sessions > 1 {
		l.landing = load.limit
	}
	short := func(coming int) bool { return load.queued < (load.queued+coming)*7/8 }
	returned := l.answeredAt.Add(l.returnTime())
	switch {
	case short(load.due):
		return l.landing
	case short(max(load.due+l.expected/wholeCaller, l.most-load.queued)) && now.Before(returned):
		return min(l.landing, returned.Sub(l.began))
	}
	return 0
}
