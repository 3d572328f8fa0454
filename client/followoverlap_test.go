package client

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/subscription"
)

// A follower polls while its subscription is slow to open, so the subscription may repeat revisions.
func TestASubscriptionRepeatsNothingThatPollingHasDelivered(t *testing.T) {
	var got []string
	f := follower{c: standIn(t, 100, func([]byte, *conn.Call) conn.Outcome { return conn.Outcome{} }), from: 8}
	f.yield = func(list []Revision, upTo int64) error {
		for _, r := range list {
			got = append(got, fmt.Sprint("event ", r.Number))
		}
		got = append(got, fmt.Sprint("up to ", upTo))
		return nil
	}
	deliver := func(upTo int64, numbers ...int64) {
		var revisions []subscription.Revision
		for _, number := range numbers {
			event := subscription.Encode(changes.Event{Pair: changes.Pair{Key: []byte("k"), Mod: number}})
			revisions = append(revisions, subscription.Revision{Number: number, Events: []subscription.Event{event}})
		}
		if err := f.deliver(revisions, upTo); err != nil {
			t.Fatal(err)
		}
	}
	deliver(6, 5)
	deliver(9, 7, 8)
	if want := "[event 8 up to 9]"; fmt.Sprint(got) != want || f.from != 10 {
		t.Errorf("the follower yields %v and goes on from %d, want %s and 10", got, f.from, want)
	}
}

// A stand-in has no members to ask, like a client behind a coordinator.
func TestAWatchThatCannotSubscribeCountsNoFallback(t *testing.T) {
	f := follower{c: standIn(t, 100, func([]byte, *conn.Call) conn.Outcome { return conn.Outcome{} }), from: 8}
	if err := f.subscribe(t.Context()); err != nil || f.c.WatchStats() != (WatchStats{}) {
		t.Errorf("got %v and %+v", err, f.c.WatchStats())
	}
}

// After a change of members all watches of a fleet catch up at once, and each question for news goes to every member.
func TestAWatchThatOnlyCatchesUpAsksForNoNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var questions atomic.Int32
		f := follower{from: 8, c: standIn(t, 100, func(_ []byte, k *conn.Call) conn.Outcome {
			if k.Watches() {
				questions.Add(1)
			}
			return conn.Outcome{}
		})}
		until, cancel := context.WithCancel(t.Context())
		go func() {
			synctest.Wait()
			cancel()
		}()
		for _, when := range []string{"polling", "also catching up"} {
			err := f.poll(t.Context(), until)
			if synctest.Wait(); err != nil || questions.Load() != 1 {
				t.Errorf("after %s it has asked %d times: %v", when, questions.Load(), err)
			}
		}
	})
}
