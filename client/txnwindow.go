package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/state/twophase"
)

const (
	// keyspaceWindow is how many attempts in flight fill a keyspace. Their locks outlast their
	// answers by about three more rounds of consensus, and count against the key's limit until then.
	keyspaceWindow = twophase.MaxClientPrepared / 4
	// laneWindow is how many attempts a lane may always have in flight, so that those which
	// wait for a lost group do not stop the others.
	laneWindow = keyspaceWindow / 4
	// wideParts is how many parts of wide transactions may be in flight. Each has two links, and like
	// keyspaceWindow this leaves three quarters of the key's allowance to locks that outlast their answers.
	wideParts = twophase.MaxLinks / 2 / 4
)

// attemptTime is how long attempts have lately taken. It follows a longer one at once.
//
// In a long queue, each attempt would start just before its deadline, and fail after most of its work.
// So one that has waited starts only if it has more time left than that.
type attemptTime time.Duration

// note ignores failures that say nothing about the speed.
func (t *attemptTime) note(took time.Duration, result error) {
	if result == nil || errors.Is(result, errAborted) {
		*t = max(attemptTime(took), (*t+attemptTime(took))/2)
	}
}

func (t attemptTime) fitsBefore(deadline time.Time) bool {
	return time.Until(deadline) > time.Duration(t+t/2)
}

// attemptWindow is the flow control of a connection's attempts. Beyond twophase.MaxClientPrepared,
// keyspaces would each refuse different transactions, which then abort after most of their work.
type attemptWindow struct {
	mu       sync.Mutex
	inFlight map[string]int   // by keyspace; no entry is 0
	lanes    map[string]*lane // that have attempts in flight, by their keyspaces
}

// lane is the attempts that have the same keyspaces.
type lane struct {
	keyspaces []string // ascending
	inFlight  int
	recent    attemptTime
	waiting   []*laneAttempt // in order of arrival; empty unless some are in flight
}

type laneAttempt struct {
	until    time.Time     // by which it must start
	admitted chan struct{} // closed when it may
}

// enter waits until an attempt fits the window, and reports false if that is not by a time. An urgent
// attempt does not wait. One that has entered ends with leave.
func (w *attemptWindow) enter(ctx context.Context, until time.Time, keyspaces []string, urgent bool) (leave func(result error), ok bool) {
	slices.Sort(keyspaces)
	name, a := strings.Join(keyspaces, "\x00"), &laneAttempt{until, make(chan struct{})}
	w.mu.Lock()
	if w.lanes == nil {
		w.inFlight, w.lanes = map[string]int{}, map[string]*lane{}
	}
	l := w.lanes[name]
	if l == nil {
		l = &lane{keyspaces: keyspaces}
		w.lanes[name] = l
	}
	if urgent || len(l.waiting) == 0 && w.fits(l) {
		w.start(l, a)
	} else {
		l.waiting = append(l.waiting, a)
		w.admit(l)
	}
	w.mu.Unlock()
	select {
	case <-a.admitted:
	case <-ctx.Done():
	case <-time.After(time.Until(until)):
	}
	if w.withdraw(l, a) {
		return nil, false
	}
	began := time.Now()
	return func(result error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		l.recent.note(time.Since(began), result)
		w.count(l, -1)
		w.admit(l)
		if l.inFlight == 0 {
			delete(w.lanes, name)
		}
	}, true
}

// withdraw takes an attempt out of the queue, and reports false if it has been admitted.
func (w *attemptWindow) withdraw(l *lane, a *laneAttempt) bool {
	select {
	case <-a.admitted:
		return false
	default:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.Index(l.waiting, a)
	if i >= 0 {
		l.waiting = slices.Delete(l.waiting, i, i+1)
	}
	return i >= 0
}

// admit starts a lane's attempts that fit, and have the time. The others stay, because the attempts before them
// may only have met a pause. The newest finds that out. The caller holds the lock, as for the methods below.
func (w *attemptWindow) admit(l *lane) {
	for len(l.waiting) > 0 && w.fits(l) {
		i := slices.IndexFunc(l.waiting, func(a *laneAttempt) bool { return l.recent.fitsBefore(a.until) })
		if i < 0 && l.inFlight > 0 {
			return
		} else if i < 0 {
			i = len(l.waiting) - 1
		}
		w.start(l, l.waiting[i])
		l.waiting = slices.Delete(l.waiting, i, i+1)
	}
}

func (w *attemptWindow) fits(l *lane) bool {
	full := func(keyspace string) bool { return w.inFlight[keyspace] >= keyspaceWindow }
	return l.inFlight < laneWindow || !slices.ContainsFunc(l.keyspaces, full)
}

func (w *attemptWindow) start(l *lane, a *laneAttempt) {
	w.count(l, 1)
	close(a.admitted)
}

func (w *attemptWindow) count(l *lane, change int) {
	l.inFlight += change
	for _, keyspace := range l.keyspaces {
		w.inFlight[keyspace] += change
		if w.inFlight[keyspace] == 0 {
			delete(w.inFlight, keyspace)
		}
	}
}

// wideWindow bounds the parts of a connection's wide attempts. A few dozen of those would use up the key's
// allowance or the link, so that all of them fail. They rarely share a lane, so attemptWindow does not hold them back.
//
// A slow cluster may need more than prepareTime for a full window. All its attempts would then be aborted
// together, and so would their retries. The window therefore shrinks while attempts take long.
type wideWindow struct {
	mu       sync.Mutex
	inFlight int            // parts
	withheld int            // by how many parts the window is smaller than wideParts
	recent   attemptTime    // a waiting attempt that has less time is refused
	waiting  []*wideAttempt // in order of arrival
}

type wideAttempt struct {
	parts    int
	until    time.Time // by which it must be over
	admitted chan bool // capacity 1; gets the result when it leaves the queue
}

// enter waits until so many parts fit, and reports false if the attempt could then not be over by a time. Otherwise the caller calls leave.
func (w *wideWindow) enter(ctx context.Context, until time.Time, parts int) bool {
	a := &wideAttempt{parts, until, make(chan bool, 1)}
	w.mu.Lock()
	if len(w.waiting) == 0 && w.fits(parts) { // however long others have taken, or nothing would measure that again
		w.inFlight += parts
		w.mu.Unlock()
		return true
	}
	w.waiting = append(w.waiting, a)
	w.mu.Unlock()
	select {
	case admitted := <-a.admitted:
		return admitted
	case <-ctx.Done():
	case <-time.After(time.Until(until)):
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	at := slices.Index(w.waiting, a)
	if at < 0 {
		return <-a.admitted
	}
	w.waiting = slices.Delete(w.waiting, at, at+1)
	w.admit()
	return false
}

func (w *wideWindow) fits(parts int) bool { return w.inFlight+parts <= wideParts-w.withheld }

func (w *wideWindow) leave(parts int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inFlight -= parts
	w.admit()
}

// adapt halves the window after an attempt that had no answer in time, or took over half of what its call allows
// for one. A quick commit adds its parts. Other failures say nothing about the speed. The widest attempt always fits.
func (w *wideWindow) adapt(parts int, took, allowed time.Duration, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.recent.note(took, err)
	if took > allowed/2 || errors.Is(err, errAborted) {
		w.withheld = wideParts - max((wideParts-w.withheld)/2, twophase.MaxParts)
	} else if err == nil {
		w.withheld = max(w.withheld-parts, 0)
	}
}

// admit starts the attempts that fit. The caller holds the lock.
func (w *wideWindow) admit() {
	for ; len(w.waiting) > 0 && w.fits(w.waiting[0].parts); w.waiting = w.waiting[1:] {
		a := w.waiting[0]
		hasTime := w.recent.fitsBefore(a.until)
		if hasTime {
			w.inFlight += a.parts
		}
		a.admitted <- hasTime
	}
}

// enterWindow waits until the plan's next attempt fits its window. It reports false if the attempt
// would have no chance in the time that is then left.
func (p *plan) enterWindow(ctx context.Context) (leave func(result error), ok bool) {
	if w := &p.turns.state.wide; p.wide() {
		ok = w.enter(ctx, p.turns.lastStart(), len(p.shares))
		began := time.Now()
		return func(result error) {
			w.adapt(len(p.shares), time.Since(began), timeToPrepare(p.turns.retry.end.Sub(p.turns.began)), result)
			w.leave(len(p.shares))
		}, ok
	}
	keyspaces := make([]string, len(p.shares))
	for i, s := range p.shares {
		keyspaces[i] = s.keyspace()
	}
	othersWait := len(p.turns.places) > 0 // for its turn to end
	return p.turns.state.window.enter(ctx, p.turns.lastStart(), keyspaces, othersWait)
}
