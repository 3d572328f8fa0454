package client

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestWindowBoundsAttemptsAndSparesOtherLanes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers = 2 * keyspaceWindow
		var w attemptWindow
		start := func(keyspaces ...string) chan func(error) {
			started := make(chan func(error), callers)
			for n := range callers {
				go func() {
					leave, _ := w.enter(t.Context(), time.Now().Add(time.Minute), []string{keyspaces[n%2], keyspaces[1-n%2]}, false)
					started <- leave
				}()
			}
			synctest.Wait()
			return started
		}
		stuck, healthy, began := start("a", "lost"), start("a", "b"), time.Now()
		if len(stuck) != keyspaceWindow || len(healthy) != laneWindow {
			t.Fatalf("%d attempts fill a keyspace, and %d of another lane start beside them", len(stuck), len(healthy))
		}
		for range callers {
			(<-healthy)(nil)
		}
		urgent, ok := w.enter(t.Context(), time.Now().Add(time.Minute), []string{"a", "lost"}, true)
		if waited := time.Since(began); waited != 0 || !ok {
			t.Fatalf("an urgent attempt, and those on healthy keyspaces, have waited for %v", waited)
		}
		leaves := []func(error){urgent}
		for range callers {
			if leave := <-stuck; leave != nil {
				leaves = append(leaves, leave)
			}
		}
		for _, leave := range leaves {
			leave(nil)
		}
		if waited := time.Since(began); waited != time.Minute || len(leaves) != 1+keyspaceWindow || len(w.lanes)+len(w.inFlight) != 0 {
			t.Errorf("%d attempts start, the others give up after %v, and they leave %v and %v", len(leaves), waited, w.lanes, w.inFlight)
		}
	})
}

// attemptInLane makes one attempt of a call with a timeout of 5 s, and reports whether it ended in time.
func attemptInLane(t *testing.T, w *attemptWindow, takes func() time.Duration) bool {
	end := time.Now().Add(5 * time.Second)
	leave, ok := w.enter(t.Context(), end.Add(-100*time.Millisecond), []string{"a", "b"}, false)
	if !ok {
		return false
	}
	took, result := takes(), error(nil)
	if took > time.Until(end) {
		took, result = time.Until(end), errAborted
	}
	<-time.After(took)
	leave(result)
	return result == nil
}

// A queue in order of arrival would give every attempt its place when it is too late.
func TestOverloadedLaneKeepsCommitting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, seconds = 20 * keyspaceWindow, 60
		var w attemptWindow
		var committed atomic.Int64
		var running sync.WaitGroup
		end := time.Now().Add(seconds * time.Second)
		for n := range callers {
			running.Go(func() {
				<-time.After(time.Duration(n) * 5 * time.Second / callers)
				for time.Now().Before(end) {
					if attemptInLane(t, &w, func() time.Duration { return time.Second }) {
						committed.Add(1)
					}
				}
			})
		}
		running.Wait()
		if most := int64(seconds * keyspaceWindow); committed.Load() < most*9/10 {
			t.Errorf("%d attempts commit, and the window has room for %d", committed.Load(), most)
		}
	})
}

func TestLaneRefusesNobodyAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w attemptWindow
		var running sync.WaitGroup
		resumes := time.Now().Add(3 * time.Second)
		for range 4 * keyspaceWindow {
			running.Go(func() {
				if !attemptInLane(t, &w, func() time.Duration { return max(time.Until(resumes), 0) + 10*time.Millisecond }) {
					t.Error("an attempt that had the time has failed")
				}
			})
		}
		running.Wait()
	})
}
