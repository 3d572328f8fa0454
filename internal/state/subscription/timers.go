package subscription

import (
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	renewTicks     = 500  // between renewals, each of which also brings progress
	quietTicks     = 6000 // likewise, at a member that keeps the subscription with its link, while nothing happens; see Options.Progress
	firstOpenRetry = 50
	openTicks      = 500 // after which an opening has failed
	rejoinTicks    = 100 // for which an open subscription waits for a quorum
	firstAskTicks  = 15  // without progress, after which a subscriber asks for marks that may have been lost

	// A subscriber acknowledges smallAckCost within ackTicks, and less than that at the next renewal.
	// That is little, because thousands of subscribers share the tail.
	smallAckCost = 4 << 10
	ackTicks     = 50
)

// timers decides when a subscriber sends requests of its own accord. A time of 0 is not set.
type timers struct {
	beganAt   message.Ticks
	roundTrip message.Ticks // that the opening took, up to a second
	renewAt   message.Ticks
	restUntil message.Ticks // until then, a renewal may leave out the members that need none
	openGap   message.Ticks // between attempts to open
	giveUpAt  message.Ticks // unless q members serve by then
	rejoined  quorum.Set    // members that were sent an opening since the last renewal, because they had forgotten it

	asking     bool          // the next step asks for marks
	stuckSince message.Ticks // since then something has been waiting to be verified
	askAt      message.Ticks
	askGap     message.Ticks
	ackAt      message.Ticks

	epochsAt  message.Ticks // when to ask for the next epoch again
	epochsGap message.Ticks

	owed   int64 // see marksOverdue
	owedAt message.Ticks
}

func newTimers(now message.Ticks) timers {
	return timers{beganAt: now, renewAt: now + firstOpenRetry, openGap: firstOpenRetry, giveUpAt: now + openTicks}
}

func (t *timers) opened(now message.Ticks) {
	t.roundTrip, t.renewAt, t.giveUpAt = min(now-t.beganAt, 100), now+renewTicks, 0
	t.restUntil = now + quietTicks
}

func (t *timers) openingFailed(now message.Ticks) bool { return now >= t.giveUpAt }

// lacksQuorum is told whether fewer than q members serve, and reports whether that has lasted too long.
func (t *timers) lacksQuorum(lacks bool, now message.Ticks) bool {
	if !lacks {
		t.giveUpAt = 0
	} else if t.giveUpAt == 0 {
		t.giveUpAt = now + rejoinTicks
	}
	return lacks && now >= t.giveUpAt
}

// renewalDue reports whether it is time to renew the subscription, or to repeat its opening.
func (t *timers) renewalDue(now message.Ticks, state State) bool {
	if now < t.renewAt {
		return false
	}
	t.renewAt, t.rejoined = now+renewTicks, 0
	if state == Connecting {
		t.openGap *= 2
		t.renewAt = now + t.openGap
	}
	return true
}

// rests reports whether a renewal that is due may leave members out.
func (t *timers) rests(quiet bool, now message.Ticks) bool {
	if quiet && now < t.restUntil {
		return true
	}
	t.restUntil = now + quietTicks
	return false
}

// rejoin returns the state of a member that has forgotten the subscription. It is asked again at
// once, but only once between two renewals.
func (t *timers) rejoin(seat int) seatState {
	if t.rejoined.Has(seat) {
		return ended
	}
	t.rejoined.Add(seat)
	return unasked
}

func (t *timers) askNow() { t.asking = true }

func (t *timers) progressed() { t.stuckSince, t.askAt, t.askGap = 0, 0, 0 }

func (t *timers) waitedFor(ticks, now message.Ticks) bool {
	return t.stuckSince != 0 && now >= t.stuckSince+ticks
}

// askDue reports whether to ask all members for marks. While the subscriber is stuck, it asks with back-off.
func (t *timers) askDue(stuck bool, now message.Ticks) bool {
	due := t.asking || (stuck && t.askAt != 0 && now >= t.askAt)
	t.asking = false
	if !stuck {
		t.progressed()
	} else if due || t.askAt == 0 {
		t.askGap = flow.Backoff(t.askGap, firstAskTicks+t.roundTrip, renewTicks)
		t.askAt = now + t.askGap
	}
	if stuck && t.stuckSince == 0 {
		t.stuckSince = max(now, 1)
	}
	return due
}

// epochsDue reports whether to ask for the next epoch. While the subscriber is behind, it asks with back-off.
func (t *timers) epochsDue(behind bool, now message.Ticks) bool {
	if !behind {
		t.epochsAt, t.epochsGap = 0, 0
	}
	if !behind || now < t.epochsAt {
		return false
	}
	t.epochsGap = flow.Backoff(t.epochsGap, firstAskTicks+t.roundTrip, renewTicks)
	t.epochsAt = now + t.epochsGap
	return true
}

// marksOverdue is told which revision waits for further marks, or 0, and reports whether one has waited for
// too long. It times one revision until that is verified, so marks that trickle in do not restart the wait.
func (t *timers) marksOverdue(waiting, verified int64, now message.Ticks) bool {
	if waiting == 0 || t.owed <= verified {
		t.owed, t.owedAt = waiting, now
	}
	return now >= t.owedAt+renewTicks
}

// ackDue reports whether to acknowledge events of some cost.
func (t *timers) ackDue(cost, window int, now message.Ticks) bool {
	if cost >= window/ackShare || (t.ackAt != 0 && now >= t.ackAt) {
		t.ackAt = 0
		return cost > 0
	}
	if cost >= smallAckCost && t.ackAt == 0 {
		t.ackAt = now + ackTicks
	}
	return false
}

// next returns the earliest time that is set.
func (t *timers) next() message.Ticks {
	next := t.renewAt
	for _, at := range [...]message.Ticks{t.giveUpAt, t.askAt, t.ackAt, t.epochsAt} {
		if at != 0 {
			next = min(next, at)
		}
	}
	return next
}
