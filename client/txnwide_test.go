package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

func (s *script) transactIn(width int) error {
	var parts []Part
	for i := range width {
		parts = append(parts, s.c.Keyspace(fmt.Sprint(i)).Part(putsOf("k")))
	}
	_, err := s.c.Transact(s.t.Context(), parts...)
	return err
}

func TestWideTransactionQueuesInFewKeyspaces(t *testing.T) {
	scripted(t, func(s *script) {
		queued := map[string]bool{}
		s.queues, s.answer = true, func(keyspace string, op kv.Op) (kv.Reply, error) {
			if _, ok := op.(kv.Queue); ok {
				queued[keyspace] = true
				return kv.QueueReply{Turn: true}, nil
			} else if len(queued) == 0 {
				return nil, kv.CodeConflict
			}
			return accept(keyspace, op)
		}
		if err := s.transactIn(100); err != nil || len(queued) != twophase.NarrowParts {
			t.Errorf("%v after queuing in %d keyspaces", err, len(queued))
		}
	})
}

func TestWideWindowAdmitsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w wideWindow
		enter := func(parts int, patience time.Duration) chan bool {
			entered := make(chan bool, 1)
			go func() { entered <- w.enter(context.Background(), time.Now().Add(patience), parts) }()
			synctest.Wait()
			return entered
		}
		first, impatient, small, last := enter(wideParts-1, time.Hour), enter(2, time.Second), enter(1, time.Hour), enter(1, time.Hour)
		if !<-first || len(small) > 0 {
			t.Error("the first attempt waits, or a later one overtakes")
		}
		if <-impatient || !<-small || len(last) > 0 {
			t.Error("an attempt exceeds the window, or one that has given up holds the next back")
		}
		if w.leave(wideParts - 1); !<-last || w.inFlight != 2 {
			t.Errorf("%d parts are in flight", w.inFlight)
		}
	})
}

func TestWideTransactionWaitsForTheWindowAndLeavesIt(t *testing.T) {
	scripted(t, func(s *script) {
		const width = twophase.NarrowParts + 1
		w := &s.c.txns.wide
		s.answer = accept
		w.enter(s.t.Context(), time.Now().Add(time.Second), wideParts-width+1)
		if err := s.transactIn(width); !errors.Is(err, ErrConflict) || Unknown(err) || s.sent != nil {
			t.Errorf("beside a full window: %v, after %d parts", err, len(s.sent))
		}
		w.leave(1)
		s.must(s.transactIn(width))
		s.must(s.transactIn(width))
	})
}

// A cluster that needs more than prepareTime for a full window would abort all its attempts, again and again.
func TestWideWindowFollowsTheSpeedOfTheCluster(t *testing.T) {
	scripted(t, func(s *script) {
		const width, slow, quick = twophase.MaxParts, prepareTime/2 + time.Second, prepareTime/2 - time.Second
		w := &s.c.txns.wide
		var room []int
		measure := func() {
			attempts := 0
			for w.enter(s.t.Context(), time.Now(), width) {
				attempts++
			}
			w.leave(attempts * width)
			room = append(room, attempts)
		}
		for _, took := range []time.Duration{quick, slow, slow, slow, quick} {
			w.adapt(width, took, prepareTime, nil)
			measure()
		}
		s.answer = accept
		for range 3 {
			s.must(s.transactIn(width))
			measure()
		}
		if want := []int{4, 2, 1, 1, 2, 3, 4, 4}; !slices.Equal(room, want) {
			t.Errorf("the window has had room for %v attempts, want %v", room, want)
		}
	})
}

// Only an attempt's own time counts, and the window shrinks before the next attempt is admitted.
func TestWideWindowTimesAttemptsFromTheirAdmission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var state txnState
		p := &plan{shares: make([]*share, twophase.MaxParts)}
		p.turns = &turns{state: &state, began: time.Now(), retry: &backoff{end: time.Now().Add(time.Hour)}}
		admitted := make(chan func(error), 5)
		for range cap(admitted) {
			go func() {
				if leave, ok := p.enterWindow(t.Context()); ok {
					admitted <- leave
				}
			}()
		}
		synctest.Sleep(prepareTime)
		(<-admitted)(nil)
		if synctest.Wait(); len(admitted) != 3 {
			t.Fatalf("%d attempts are in flight after the first of four slow ones, want 3", len(admitted))
		}
		for range 4 { // the last has waited for long, but is quick
			(<-admitted)(nil)
		}
		if room := wideParts - state.wide.withheld; room != 2*twophase.MaxParts {
			t.Errorf("the window has %d parts, want %d", room, 2*twophase.MaxParts)
		}
	})
}

// The cluster divides its time among the attempts in flight, and one that runs out of time has wasted its share.
func TestManyWideCallersCommitAsMuchAsOne(t *testing.T) {
	const timeout, step = 5 * time.Second, 10 * time.Millisecond
	for _, cost := range []time.Duration{300 * time.Millisecond, 1200 * time.Millisecond, 2500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			var state txnState
			var running, commits atomic.Int64
			attempt := func(until time.Time) error {
				running.Add(1)
				defer running.Add(-1)
				for done := time.Duration(0); done < cost; done += step / time.Duration(running.Load()) {
					if now := <-time.After(step); now.After(until) {
						return errAborted
					}
				}
				commits.Add(1)
				return nil
			}
			var callers sync.WaitGroup
			end := time.Now().Add(time.Minute)
			for range 48 {
				callers.Go(func() {
					for time.Now().Before(end) {
						p := &plan{shares: make([]*share, twophase.MaxParts)}
						p.turns = &turns{state: &state, began: time.Now(), retry: &backoff{end: time.Now().Add(timeout)}}
						if leave, ok := p.enterWindow(t.Context()); ok {
							leave(attempt(time.Now().Add(timeToPrepare(time.Until(p.turns.retry.end)))))
						}
					}
				})
			}
			callers.Wait()
			if alone := int64(time.Minute / cost); commits.Load() < alone*3/4 {
				t.Errorf("at %v each, 48 callers commit %d transactions, and one would commit %d", cost, commits.Load(), alone)
			}
		})
	}
}

// A caller with a short timeout fails quickly, which must not count as a sign of a fast cluster.
func TestFailuresDoNotEnlargeTheWideWindow(t *testing.T) {
	scripted(t, func(s *script) {
		w := &s.c.txns.wide
		w.adapt(twophase.MaxParts, time.Second, prepareTime, errAborted)
		s.answer = func(string, kv.Op) (kv.Reply, error) { return nil, kv.CodeConflict }
		if err := s.transactIn(twophase.NarrowParts + 1); !errors.Is(err, ErrConflict) || w.withheld != wideParts/2 {
			t.Errorf("after a timeout and conflicts, the window has %d parts: %v", wideParts-w.withheld, err)
		}
	})
}
