package client

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWindowBoundsAttemptsAndSparesOtherLanes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers = 2 * keyspaceWindow
		var w attemptWindow
		start := func(keyspaces ...string) chan func() {
			started := make(chan func(), callers)
			for n := range callers {
				go func() {
					started <- w.enter(t.Context(), time.Now().Add(time.Minute), []string{keyspaces[n%2], keyspaces[1-n%2]})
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
			(<-healthy)()
		}
		if waited := time.Since(began); waited != 0 {
			t.Errorf("attempts on healthy keyspaces have waited for %v", waited)
		}
		var leaves []func()
		for range callers {
			leaves = append(leaves, <-stuck)
		}
		for _, leave := range leaves {
			leave()
		}
		if waited := time.Since(began); waited != time.Minute || len(w.lanes)+len(w.inFlight) != 0 {
			t.Errorf("the last attempts start after %v, and leave %v and %v", waited, w.lanes, w.inFlight)
		}
	})
}
