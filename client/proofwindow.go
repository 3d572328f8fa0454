package client

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/flow"
)

const (
	// leastProof is what a read counts for at least, because its size is known only afterwards.
	leastProof = 16 << 10
	// proofMargin is how many usual latencies a read needs before its deadline. A proof gets half
	// of that time, and other replicas are asked after half of the half.
	proofMargin = 4
)

// readLimits bound the long reads that the clients of one connection have in flight.
type readLimits struct {
	pages  chan struct{} // holds a token for each long page in flight
	proofs proofWindow
}

// proofWindow limits the proofs that a client has asked for to what its links deliver. The
// zero value is ready for concurrent use.
type proofWindow struct {
	mu        sync.Mutex
	window    flow.Window
	recent    int           // bytes of recent proofs
	usual     time.Duration // that one has taken of late
	delivered time.Time     // when the last one came
	waiting   []*proofTurn  // oldest first; bounded by the callers
}

// proofTurn is one read's place in a proofWindow, whose mutex guards it.
type proofTurn struct {
	deadline time.Time     // zero: none
	admitted chan struct{} // closed once it is in flight
	inFlight bool
	size     int // that it counts for
	began    time.Time
	sample   flow.Sample
}

// waitingAt gives a read no credit for being new, because advance admits the newest if all are late.
func (t *proofTurn) waitingAt(now time.Time) flow.Waiting[time.Duration] {
	w := flow.Waiting[time.Duration]{Left: math.MaxInt64, Waited: math.MaxInt64}
	if !t.deadline.IsZero() {
		w.Left = t.deadline.Sub(now)
	}
	return w
}

// enter waits for room, which leave gives back. It waits only while proofs come or, as arriving
// reports, bytes do. A silent replica or an outage thus does not make reads wait for each other.
func (w *proofWindow) enter(ctx context.Context, arriving func() bool) (*proofTurn, error) {
	t := &proofTurn{admitted: make(chan struct{})}
	if end, ok := ctx.Deadline(); ok {
		t.deadline = end
	}
	w.mu.Lock()
	w.waiting = append(w.waiting, t)
	w.advance()
	waits := !t.inFlight
	w.mu.Unlock()
	for waits {
		select {
		case <-t.admitted:
			waits = false
		case <-ctx.Done():
			w.leave(t, 0)
			return nil, errReadsPending
		case <-time.After(hedgeDelay):
			if !arriving() {
				w.bypassStall(t)
			}
		}
	}
	return t, nil
}

func (w *proofWindow) bypassStall(t *proofTurn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !t.inFlight && time.Since(w.delivered) >= hedgeDelay+w.usual {
		w.admit(slices.Index(w.waiting, t))
	}
}

// advance admits reads in order, but first those that can still be answered in time.
func (w *proofWindow) advance() {
	for len(w.waiting) > 0 && w.window.Admits(max(w.recent, leastProof)) {
		now := time.Now()
		at := flow.NextInTime(w.waiting, proofMargin*w.usual, func(t *proofTurn) flow.Waiting[time.Duration] { return t.waitingAt(now) })
		if at < 0 {
			at = len(w.waiting) - 1
		}
		w.admit(at)
	}
}

func (w *proofWindow) admit(at int) {
	t := w.waiting[at]
	w.waiting = slices.Delete(w.waiting, at, at+1)
	t.inFlight, t.size, t.began = true, max(w.recent, leastProof), time.Now()
	t.sample = w.window.Sent(t.size, true)
	close(t.admitted)
}

// leave ends a turn, and learns from its proof unless size is 0. Later calls do nothing.
func (w *proofWindow) leave(t *proofTurn, size int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !t.inFlight {
		if t.began.IsZero() {
			w.waiting = slices.DeleteFunc(w.waiting, func(other *proofTurn) bool { return other == t })
		}
		return
	}
	t.inFlight = false
	if w.window.Ended(t.sample); size > 0 {
		took := time.Since(t.began)
		w.recent, w.usual, w.delivered = max(size, w.recent/4*3), max(took, w.usual/4*3), time.Now()
		// A short proof says nothing about long ones, so it counts only if short ones need more room.
		if max(size, t.size) > leastProof && 8*size >= t.size || t.size == leastProof && len(w.waiting) > 0 {
			w.window.Delivered(t.sample, uint64(took/tick))
		}
	}
	w.advance()
}
