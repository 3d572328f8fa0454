package pbft

import (
	"cmp"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// action is a set of things that the primaryMonitor asks its replica to do.
type action uint8

const (
	actRelay    action = 1 << iota // send the oldest request to all, in case the primary lacks it
	actProbe                       // ask all for their status, to measure the round-trip time
	actSuspect                     // leave the view: its primary is at fault
	actAbdicate                    // leave the view as its primary: this disk is at fault
)

const (
	// maxOvertakes is how many slots may be ordered ahead of overdue work. A correct
	// primary may have had a few under way when that work reached it.
	maxOvertakes = 2
	// maxWork bounds what large requests add to the timeout, in base timeouts.
	maxWork = 4
	// timeoutMargin keeps the timeout from shrinking below this multiple of the slowest slot.
	timeoutMargin = 4

	// The timer is suspended while f+1 statuses show this replica to be behind. But the
	// others may have executed on a liar's commit, which nobody can retransmit, and then
	// only a view change helps. So this grace period is limited.
	graceIdle   = 4  // timeouts without executing a slot
	graceTotal  = 32 // timeouts in all
	graceRefill = 8  // ticks that it takes to earn back one tick of grace
)

// primaryMonitor decides when the primary must go [I9]. It takes observations and
// returns actions; it sends nothing itself. Safety never depends on it.
//
// The timeout, in this file, catches a primary that is silent or censors a request.
// The latency check (latency.go) catches one that stays just inside the timeout, and
// tells a primary when its own disk holds the group up.
type primaryMonitor struct {
	p    *message.Params
	weak int // f+1

	timeout   message.Ticks // T, between Params.ViewTimeout and ViewMax
	start     message.Ticks // waiting counts from here: the start of the view, or the end of a catch-up
	overdue   message.Ticks // since when the primary owes a batch that advances agreed time; 0: it does not
	skipped   int           // slots that were proposed when an open one above them was T old
	slowest   message.Ticks // slowest slot since shrunk
	shrunk    message.Ticks // when the timeout could last be halved
	stalled   bool          // this replica abdicated for its disk, and slots have not been quick since
	wokeUntil message.Ticks // before this time, the replica has only just resumed after a pause longer than T

	timed   message.Ticks // when the running timer began
	held    message.Ticks // the highest timeout since then
	relayed message.Ticks // the first relay since the timer began or a slot last executed

	graceFrom message.Ticks // since when this replica is behind and has executed nothing; 0: it is not
	graceUsed message.Ticks // times graceRefill

	period   period
	copying  bool            // see Replica.SetCopying
	backoff  int             // each step doubles the period; at most maxBackoff
	answered []message.Ticks // by replica: its first status answer since the last probe; 0: none
}

func newPrimaryMonitor(p *message.Params, n quorum.Size) primaryMonitor {
	return primaryMonitor{p: p, weak: n.Weak(), timeout: p.ViewTimeout, answered: make([]message.Ticks, n)}
}

// backlog is an observation of the work that waits for the primary.
type backlog struct {
	oldest   *entry        // pending request; nil: none
	open     *slot         // first unexecuted slot with a proposal; nil: none
	progress message.Ticks // when a slot last executed
	work     message.Ticks // that the bytes of the pending requests may take any replica
}

// since is how long the present primary is answerable for something that began at t.
func (m *primaryMonitor) since(now, t message.Ticks) message.Ticks {
	return now - min(max(t, m.start), now)
}

// age is how long the oldest work has waited.
func (m *primaryMonitor) age(now message.Ticks, b backlog) message.Ticks {
	arrived := cmp.Or(m.overdue, now)
	if b.oldest != nil {
		arrived = min(arrived, b.oldest.arrived)
	}
	if b.open != nil {
		arrived = min(arrived, b.open.arrived)
	}
	return m.since(now, arrived)
}

// limit is the timeout of the running timer. A lower timeout applies only to the next one, because a
// primary that was within its time must not be overdue a tick later.
func (m *primaryMonitor) limit() message.Ticks { return max(m.timeout, m.held) }

// holdLimit observes when the running timer began. One that is suspended, or that a view change
// has taken over, keeps its limit.
func (m *primaryMonitor) holdLimit(began message.Ticks, suspended bool) {
	if began != m.timed && !suspended {
		m.held = 0
	}
	m.timed, m.held = began, m.limit()
}

// checkTimeout relays the oldest request at T/2. From T on it suspects a primary that
// orders nothing, or keeps ordering other work. A long queue alone is not a fault.
//
// The primary may have lacked the request, so it gets T/2 after the relay, even if a pause has delayed
// that. Only the first relay counts, or a client could prolong the wait by replacing its requests.
func (m *primaryMonitor) checkTimeout(now message.Ticks, b backlog, inGrace bool) (do action) {
	e, age, idle := b.oldest, m.age(now, b), m.since(now, b.progress)
	limit := m.limit()
	if age >= limit/2 && e != nil && e.relayed == 0 {
		do |= actRelay
		if m.relayed <= now-min(age, idle) {
			m.relayed = now
		}
	}
	if inGrace || age < limit {
		return do
	}
	silent := idle >= limit+min(b.work, maxWork*m.p.ViewTimeout) && now >= m.relayed+limit/2
	if silent || e != nil && e.passed > maxOvertakes || m.skipped > maxOvertakes {
		do |= actSuspect
	}
	return do
}

// inGrace observes the replica's lag and reports whether that suspends the timer.
func (m *primaryMonitor) inGrace(now, progress message.Ticks, l lag) bool {
	switch {
	case l == lagNone:
		m.graceFrom = 0
		return false
	case m.graceFrom == 0 || progress > m.graceFrom:
		m.graceFrom = max(now, 1)
	}
	return l == lagCertified || now-min(m.graceFrom, now) < graceIdle*m.limit() && m.graceUsed < graceTotal*m.limit()*graceRefill
}

// accountGrace spends grace for the elapsed ticks, or earns some back.
func (m *primaryMonitor) accountGrace(elapsed message.Ticks, spent bool) {
	if spent {
		m.graceUsed += min(elapsed, m.p.ViewTimeout) * graceRefill
	} else {
		m.graceUsed -= min(elapsed, m.graceUsed)
	}
}

// discount takes time that is not the primary's fault off the backlog, which had the
// given age before the elapsed ticks.
func (m *primaryMonitor) discount(now, elapsed, age message.Ticks, inGrace bool) {
	if elapsed > m.timeout {
		m.wokeUntil = now + m.timeout/4
	}
	switch old := age + m.timeout/4; {
	case inGrace:
		// The age stands still. If it were reset, a primary that lets one replica
		// execute each slot first could withhold a request for ever.
		m.start = max(m.start, now-min(age, now))
	case elapsed > m.timeout/2 && old < now:
		// This process was paused. The pause counts as T/4, so that a replica whose
		// rounds are all long still times out.
		m.start = max(m.start, now-old)
	}
}

// checkDue observes the time at which the state machine wants a batch, 0 for none. The
// primary's clock may be behind by the bound. The probe reveals slots missed here.
func (m *primaryMonitor) checkDue(now message.Ticks, wall, due int64) action {
	if due == 0 || wall < due+m.p.TimeBound {
		m.overdue = 0
	} else if m.overdue == 0 {
		m.overdue = now
		return actProbe
	}
	return 0
}

// slotExecuted observes the latency of a slot, which is nil if it was only replayed.
func (m *primaryMonitor) slotExecuted(now message.Ticks, s *slot) {
	if s != nil && s.proposal != nil {
		m.slowest = max(m.slowest, now-s.arrived)
	}
}

// overtaken counts the executed slot s against the primary if the open slot or the
// oldest request was already overdue when s came. Each of them may be nil.
func (m *primaryMonitor) overtaken(s, open *slot, oldest *entry) {
	proposed := s != nil && s.proposal != nil
	if open == nil {
		m.skipped = 0
	} else if proposed && s.arrived > max(open.arrived, m.start)+m.limit() {
		m.skipped++
	}
	if proposed && oldest != nil && oldest.behind != s.seq && m.isOverdue(oldest, s.ripe) {
		oldest.passed++
	}
}

// requestPostponed counts it against the primary if the oldest request was overdue
// and yet was placed, out of turn, behind requests that used up its batch.
func (m *primaryMonitor) requestPostponed(now message.Ticks, e, oldest *entry) {
	if !e.fair && (oldest == nil || oldest.arrived >= e.arrived) && m.isOverdue(e, now) {
		e.passed++
	}
}

// isOverdue reports whether a request was T old, and relayed for T/2, at the given time.
// Under load a request can be old before it becomes the oldest and is relayed.
func (m *primaryMonitor) isOverdue(e *entry, at message.Ticks) bool {
	return e.relayed != 0 && at > max(max(e.arrived, m.start)+m.limit(), max(e.relayed, e.yielded)+m.limit()/2)
}

// diskStalled abdicates once, and not again until slots have been quick: if they stay
// slow under another primary, the other disks are no better.
func (m *primaryMonitor) diskStalled() action {
	if m.stalled {
		return 0
	}
	m.stalled = true
	return actAbdicate
}

// restart makes all waiting count from now.
func (m *primaryMonitor) restart(now message.Ticks) { m.start = now }

// viewLeft doubles the timeout if it may have been too short [PBFT99 §4.5.2]. A replica that was
// paused and finds that the others have left has seen no sign of that.
func (m *primaryMonitor) viewLeft(now message.Ticks, why message.Reason) {
	if why == message.ReasonTimeout || why == message.ReasonNewView || why == message.ReasonJoin && now >= m.wokeUntil {
		m.timeout = min(2*m.timeout, m.p.ViewMax)
	}
	m.skipped = 0
}

func (m *primaryMonitor) viewEntered(now message.Ticks) { m.start, m.period = now, period{} }

// shrinkDue reports whether a raised timeout should shrink without waiting for a checkpoint, which
// can take seconds under a light load.
func (m *primaryMonitor) shrinkDue(now message.Ticks) bool {
	return m.timeout > m.p.ViewTimeout && now >= m.shrunk+2*m.timeout
}

// shrink halves the timeout. Slow slots delay that but never raise the
// timeout, or a primary could buy itself more and more time.
func (m *primaryMonitor) shrink(now message.Ticks) {
	m.timeout = max(m.timeout/2, m.p.ViewTimeout, min(timeoutMargin*m.slowest, m.timeout))
	m.stalled = m.stalled && m.slowest >= m.p.ViewTimeout/2
	m.slowest, m.shrunk = 0, now
}
