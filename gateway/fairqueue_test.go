package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueueTakesTurnsAndDropsFromTheLargest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newFairQueue(1, 6)
		events := make(chan string, 20)
		for i, who := range []string{"a1", "a1", "a1", "a1", "a1", "a1", "a1", "a1", "a2", "b1", "b1"} {
			go func() {
				leave, err := q.enter(t.Context(), who[:1], who[1:])
				if errors.Is(err, errQueueFull) {
					events <- fmt.Sprint("refused ", i)
					return
				}
				events <- fmt.Sprint(who, " ", i)
				<-time.After(time.Minute)
				leave()
			}()
			synctest.Wait()
		}
		pass(time.Hour)
		close(events)
		var got []string
		for e := range events {
			got = append(got, e)
		}
		want := []string{"a1 0", "refused 7", "refused 6", "refused 5", "refused 4", "a1 1", "b1 9", "a2 8", "b1 10", "a1 2", "a1 3"}
		if !slices.Equal(got, want) || q.free != 1 || q.waiting.turns.Owners()+q.waiting.calls.Owners() != 0 {
			t.Errorf("got %q, want %q; %d places are free", got, want, q.free)
		}
	})
}

func TestCallerLeavesTheQueueAtItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newFairQueue(1, 1)
		leave, _ := q.enter(t.Context(), "a", "1")
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if _, err := q.enter(ctx, "a", "1"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("it ends with %v", err)
		}
		if leave(); q.free != 1 || q.waiting.calls.Total() != 0 {
			t.Errorf("%d places are free, and %d calls wait", q.free, q.waiting.calls.Total())
		}
	})
}

func TestBadTokensOfOneHostSpareOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f hostFailures
		for range 100 {
			f.fail("a")
		}
		if f.allow("a") || !f.allow("b") {
			t.Errorf("allowed: the failing host %v, another %v", f.allow("a"), f.allow("b"))
		}
		for i := range 2 * maxFailingHosts {
			f.fail(fmt.Sprint(i))
		}
		if f.allow("b") || len(f.last) > maxFailingHosts {
			t.Errorf("%d hosts are kept, and further ones have no limit", len(f.last))
		}
	})
}
