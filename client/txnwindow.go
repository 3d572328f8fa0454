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
	waiting   []chan struct{} // in order of arrival; each is closed when its attempt may start
}

// enter waits until an attempt fits the window, but at most until a time. The attempt ends with leave.
func (w *attemptWindow) enter(ctx context.Context, until time.Time, keyspaces []string) (leave func()) {
	slices.Sort(keyspaces)
	name, admitted := strings.Join(keyspaces, "\x00"), make(chan struct{})
	w.mu.Lock()
	if w.lanes == nil {
		w.inFlight, w.lanes = map[string]int{}, map[string]*lane{}
	}
	l := w.lanes[name]
	if l == nil {
		l = &lane{keyspaces: keyspaces}
		w.lanes[name] = l
	}
	l.waiting = append(l.waiting, admitted)
	w.admit(l)
	w.mu.Unlock()
	select {
	case <-admitted:
	case <-ctx.Done():
		w.exceed(l, admitted)
	case <-time.After(time.Until(until)):
		w.exceed(l, admitted)
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.count(l, -1)
		w.admit(l)
		if l.inFlight == 0 {
			delete(w.lanes, name)
		}
	}
}

// exceed starts an attempt that cannot wait any longer.
func (w *attemptWindow) exceed(l *lane, admitted chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.Index(l.waiting, admitted); i >= 0 {
		l.waiting = slices.Delete(l.waiting, i, i+1)
		w.count(l, 1)
	}
}

// admit starts a lane's attempts that fit. The caller holds the lock, as for count.
func (w *attemptWindow) admit(l *lane) {
	full := func(keyspace string) bool { return w.inFlight[keyspace] >= keyspaceWindow }
	for ; len(l.waiting) > 0 && (l.inFlight < laneWindow || !slices.ContainsFunc(l.keyspaces, full)); l.waiting = l.waiting[1:] {
		w.count(l, 1)
		close(l.waiting[0])
	}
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
//
// In a long queue, each attempt would start just before its deadline, and fail after most of its work. So one
// that has waited starts only if it has more time left than recent attempts have taken, and is otherwise refused.
type wideWindow struct {
	mu       sync.Mutex
	inFlight int            // parts
	withheld int            // by how many parts the window is smaller than wideParts
	recent   time.Duration  // that attempts have lately taken; it follows a longer one at once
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
	if err == nil || errors.Is(err, errAborted) {
		w.recent = max(took, (w.recent+took)/2)
	}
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
		hasTime := time.Until(a.until) > w.recent+w.recent/2
		if hasTime {
			w.inFlight += a.parts
		}
		a.admitted <- hasTime
	}
}

// enterWindow waits until the plan's next attempt fits its window. Only a wide one may fail to get in,
// because it would have no chance in the time that is then left.
func (p *plan) enterWindow(ctx context.Context) (leave func(result error), ok bool) {
	if w := &p.turns.state.wide; p.wide() {
		ok = w.enter(ctx, p.turns.lastStart(), len(p.shares))
		began := time.Now()
		return func(result error) {
			w.adapt(len(p.shares), time.Since(began), timeToPrepare(p.turns.retry.end.Sub(p.turns.began)), result)
			w.leave(len(p.shares))
		}, ok
	}
	keyspaces, until := make([]string, len(p.shares)), p.turns.lastStart()
	for i, s := range p.shares {
		keyspaces[i] = s.keyspace()
	}
	if len(p.turns.places) > 0 { // others wait for its turn to end
		until = time.Now()
	}
	leaveLane := p.turns.state.window.enter(ctx, until, keyspaces)
	return func(error) { leaveLane() }, true
}
