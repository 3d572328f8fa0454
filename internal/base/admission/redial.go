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
	// minBusyRedial applies while a server turns a client away. Each attempt costs
	// that server CPU time which its established clients need.
	minBusyRedial = 4 * time.Second
	// MaxBusyRedial leaves a client several attempts in the minute for which leases outlast an outage.
	MaxBusyRedial = 4 * minBusyRedial
)

// Redial is the back-off of one link of a dialer.
//
// All links of a dialer have one Beat, so they try again together, and a client gets a quorum of them or none.
// Otherwise each full server would give the room that a client has left to another newcomer.
type Redial struct {
	Beat time.Time // a random time within MaxBusyRedial before the first attempt

	pause, busyPeriod time.Duration
}

// Next returns the pause after an attempt whose connection has held for so long. turnedAway says that the server is busy.
func (r *Redial) Next(now time.Time, held time.Duration, turnedAway bool) time.Duration {
	if held >= MaxRedial {
		r.pause, r.busyPeriod = 0, 0
	}
	r.pause = flow.Backoff(r.pause, MinRedial, MaxRedial)
	if !turnedAway {
		return r.untilBeat(now, r.pause/2, r.pause/2)
	}
	r.busyPeriod = flow.Backoff(r.busyPeriod, minBusyRedial, MaxBusyRedial)
	return r.untilBeat(now, r.busyPeriod, r.busyPeriod/4)
}

// untilBeat returns the time until a multiple of period has passed since the beat, but more than least.
func (r *Redial) untilBeat(now time.Time, period, least time.Duration) time.Duration {
	return least + period - (now.Sub(r.Beat)+least)%period
}
