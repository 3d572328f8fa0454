package admission

import (
	"time"

	"github.com/tagma-db/tagma/internal/base/flow"
)

// The pause between two attempts to connect doubles between two bounds. Half of each pause
// is random, lest all links of a cluster return at once.
const (
	// MinRedial lets a link return at once after a single failure.
	MinRedial = 50 * time.Millisecond
	// MaxRedial is a third of a usual lease. A connection that has held for as long resets the back-off.
	MaxRedial = 5 * time.Second
	// minBusyRedial applies while a server keeps turning a client away. Each attempt costs
	// that server CPU time which its established clients need.
	minBusyRedial = 2 * time.Second
	// MaxBusyRedial lets a core turn 10,000 hosts away with a twentieth of its time.
	MaxBusyRedial = 8 * minBusyRedial

	// ReturnTime is for how long after the loss of a link its dialer counts as Returning. Leases outlast an outage by as much.
	ReturnTime = time.Minute
	// maxReturnRedial applies meanwhile, because the server may be back at any moment, and leases are running out.
	maxReturnRedial = time.Second
)

// Redial is the back-off of one link of a dialer.
//
// All links of a dialer have one Beat, so they try again together, and a client gets a quorum of them or none.
// Otherwise each full server would give the room that a client has left to another newcomer.
type Redial struct {
	Beat time.Time // a random time within MaxBusyRedial before the first attempt

	pause, busyPeriod time.Duration
	returnBy          time.Time
}

// Claim returns what the next hello says, unless the dialer's key is protected.
func (r *Redial) Claim(now time.Time) Claim {
	if now.Before(r.returnBy) {
		return Returning
	}
	return Newcomer
}

// Refused ends that claim, because the server has looked at the dialer's key and does not want the link.
func (r *Redial) Refused() { r.returnBy = time.Time{} }

// Next returns the pause after an attempt whose connection has held for so long. turnedAway says that the server is busy.
func (r *Redial) Next(now time.Time, held time.Duration, turnedAway bool) time.Duration {
	if held >= MaxRedial {
		r.pause, r.busyPeriod, r.returnBy = 0, 0, now.Add(ReturnTime)
	}
	if r.Claim(now) == Returning {
		r.pause = flow.Backoff(r.pause, MinRedial, maxReturnRedial)
		return r.untilBeat(now, r.pause/2, r.pause/2)
	}
	r.pause = flow.Backoff(r.pause, MinRedial, MaxRedial)
	if !turnedAway || r.pause == MinRedial { // one wait in vain is usual when a fleet starts
		return r.untilBeat(now, r.pause/2, r.pause/2)
	}
	r.busyPeriod = flow.Backoff(r.busyPeriod, minBusyRedial, MaxBusyRedial)
	return r.untilBeat(now, r.busyPeriod, r.busyPeriod/4)
}

// untilBeat returns the time until a multiple of period has passed since the beat, but more than least.
func (r *Redial) untilBeat(now time.Time, period, least time.Duration) time.Duration {
	return least + period - (now.Sub(r.Beat)+least)%period
}
