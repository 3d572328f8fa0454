package pbft

import "github.com/tagma-db/tagma/internal/pbft/message"

// An idle fleet sends little but renewals of its leases, evenly spread. Each would take a slot of its own,
// whose votes and syncs cost far more than the request. So the primary holds renewals for a moment:
//
//  1. The host says which requests are renewals. One is held only if another session has just sent one too,
//     and its own has not. A lone client, or one that renews in a loop, would wait in vain.
//  2. The primary proposes nothing while all that is pending is held, unless that fills a batch. Any other
//     request takes the held ones along.
//  3. A hold ends after holdTicks, at most a quarter of the view timeout. It also ends before anything falls
//     due in the state machine, so that no lease expires while its renewal is held.
//  4. A backup does not count that time against the primary. One that times them all the same hands the
//     requests over before it suspects the primary, which ends their hold (see entry.handedOver) [I9].
//
// For example, 1,000 hosts renew every 5 s. While nothing ends the holds early, they take a slot every 120 ms
// instead of 200 slots a second.
//
// A fleet's other requests would take a slot each too, but somebody waits for those. While the node has many
// callers, all requests that meet rule 1 wait for the next tick if this one has had a slot, even if something
// is due. That is within the error that backups allow for in their measurements. If those requests are many, and
// the majority, the callers in tight loops wait too. Each of their requests would end the hold for all.
const (
	// holdTicks leaves most of the 500 ms that the shortest lease has after an outage.
	holdTicks = 12
	// holdSlack allows for a request that reaches the primary later than a backup, and for the way of the proposal.
	holdSlack = 2
	// loopTicks is below the interval at which the shortest lease is renewed.
	loopTicks = 50
	// tightLoopTicks takes its place for other requests. A session that waits a tick each time still comes back sooner.
	tightLoopTicks = 3
	// mixTicks spans several of the bursts in which the requests of busy hosts come.
	mixTicks = 20
	// manyHeld requests within mixTicks are 500 a second. Beside fewer, a tight loop is worth slots of its own.
	manyHeld = 100
	// dueMarginMillis is how long before a due time all holds end.
	dueMarginMillis = 20
	tickMillis      = 10
)

// arrivals is what a replica remembers of the recent requests of one kind.
type arrivals struct {
	young, old map[message.SessionID]message.Ticks // when each session last sent one; each at most Params.PendingCount
	rotatedAt  message.Ticks
	lastAt     message.Ticks // when any did; 0: never
}

// SetRenewals names the function that recognizes requests that only renew leases, and so may wait
// for a shared slot. It has no effect before EnableFairOrdering. Replicas may differ in it.
func (r *Replica) SetRenewals(is func(*message.Request) bool) { r.pool.renews = is }

func (p *requestPool) isRenewal(q *message.Request) bool { return p.renews != nil && p.renews(q) }

// pickRenewals takes up to count renewals ahead of older requests, because a long queue could outlast their leases.
func (p *requestPool) pickRenewals(count int, admissible, take func(*entry) bool) {
	for _, e := range p.order {
		if count > 0 && e.renewal && !e.gone && !e.proposed && admissible(e) && take(e) {
			count--
		}
	}
}

func holdTime(p *message.Params) message.Ticks { return min(p.ViewTimeout/4, holdTicks) }

// SetManyCallers says whether so many connections send requests that some arrive in every tick.
func (r *Replica) SetManyCallers(many bool) { r.holds.manyCallers = many }

// holds is what a primary needs to decide which requests wait for a shared slot.
type holds struct {
	renewals, others arrivals
	mix              requestMix    // of the others
	manyCallers      bool          // see Replica.SetManyCallers
	promptUntil      message.Ticks // see Replica.proposePromptly
}

// mayHold notes that a client's request has reached the primary, and applies rule 1.
func (r *Replica) mayHold(e *entry) bool {
	h, session := &r.holds, e.request.Session
	if e.renewal {
		return h.renewals.gainsByWaiting(session, r.now, loopTicks, r.p.PendingCount)
	} else if !h.manyCallers || !r.sharing.enabled {
		return false
	}
	gains := h.others.gainsByWaiting(session, r.now, tightLoopTicks, r.p.PendingCount)
	h.mix.note(gains, r.now)
	return gains || h.mix.allWait
}

// requestMix counts, in periods of mixTicks, the requests that meet rule 1 and those that do not.
type requestMix struct {
	began         message.Ticks
	gaining, rest int
	allWait       bool // in the period just before, the former were many, and the majority
}

func (m *requestMix) note(gains bool, now message.Ticks) {
	if now >= m.began+mixTicks {
		recent := now < m.began+2*mixTicks
		*m = requestMix{began: now, allWait: recent && m.gaining >= manyHeld && m.gaining > m.rest}
	}
	if gains {
		m.gaining++
	} else {
		m.rest++
	}
}

// gainsByWaiting notes the arrival of a request, and applies rule 1.
func (n *arrivals) gainsByWaiting(session message.SessionID, now, loop message.Ticks, most int) bool {
	if n.young == nil || now >= n.rotatedAt+loop {
		n.old, n.young, n.rotatedAt = n.young, map[message.SessionID]message.Ticks{}, now
	}
	own, other := max(n.young[session], n.old[session]), n.lastAt
	if n.lastAt = now; len(n.young) >= most {
		return false
	}
	n.young[session] = now
	return other != 0 && now <= other+2*holdTicks && (own == 0 || now >= own+loop)
}

// untilDue returns for how many ticks rule 3 allows holds, as far as the state machine decides.
func (r *Replica) untilDue() message.Ticks {
	at := r.judge.Due()
	if at == 0 {
		return holdTicks
	}
	return message.Ticks(max(at-dueMarginMillis-r.wall, 0) / tickMillis)
}

// holdsRequests applies rules 2 and 3 at the primary.
func (r *Replica) holdsRequests() bool {
	last := r.log.peek(r.log.next - 1)
	count, untilNextTick := 0, r.holds.manyCallers && last != nil && last.arrived == r.now
	for _, e := range r.pool.order {
		switch {
		case e.gone || e.proposed:
		case !e.held || e.handedOver():
			return false
		case untilNextTick || e.renewal && r.now < e.arrived+holdTime(&r.p):
			count++
		default:
			return false
		}
	}
	return count > 0 && count < r.p.BatchCount && (untilNextTick || r.now >= r.holds.promptUntil && r.untilDue() > 0)
}

// mayBeHeld applies rule 4 to a request that waits for the primary.
func (e *entry) mayBeHeld(now, hold message.Ticks) bool {
	return e.renewal && e.forwarded == 0 && now <= e.arrived+hold+holdSlack
}

// restTicks returns for how long nothing can happen, because all work is renewals that may be held. It is 0 otherwise.
func (r *Replica) restTicks() message.Ticks {
	if len(r.pool.byKey) == 0 || r.monitor.overdue != 0 || r.monitor.period.probation || !r.active {
		return 0
	}
	rest := holdTime(&r.p)
	for _, e := range r.pool.order {
		switch end := e.arrived + holdTime(&r.p); {
		case e.gone:
		case !e.renewal || e.proposed || r.now >= end:
			return 0
		default:
			rest = min(rest, end-r.now)
		}
	}
	if r.openSlot() != nil || r.isPrimary() && (r.now < r.holds.promptUntil || !r.holdsRequests()) {
		return 0
	}
	return min(rest, r.untilDue())
}
