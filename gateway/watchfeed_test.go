package gateway

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/kv"
)

func TestBurstsAreBounded(t *testing.T) {
	for name, c := range map[string]struct {
		key     func(i int) string
		most    int
		outside string
	}{
		"one prefix":          {func(i int) string { return fmt.Sprintf("/pods/%04d", i) }, exactWidenings + 4, "/nodes/1"},
		"shrinking prefixes":  {func(i int) string { return strings.Repeat("a", max(400-i, 0)) + "b" }, mostWidenings, ""},
		"long unrelated keys": {func(i int) string { return fmt.Sprint(i, strings.Repeat("k", 2000)) }, mostWidenings, ""},
	} {
		var b burst
		var covered coverage
		for i := range 10_000 {
			in := &interest{keys: spanOf(kv.Key([]byte(c.key(i))))}
			if !covered.covers(in) {
				covered = b.widen(covered, []*interest{in})
			}
			if !covered.covers(in) || len(covered.spans) > subscription.MaxRanges || b.widenings > c.most {
				t.Fatalf("%s: watcher %d, after %d widenings to %d ranges", name, i, b.widenings, len(covered.spans))
			}
		}
		if c.outside != "" && covered.covers(&interest{keys: spanOf(kv.Key([]byte(c.outside)))}) {
			t.Errorf("%s: %s is covered too", name, c.outside)
		}
	}
}

// TestHandover takes the steps of the example at feed, with sources that the test speaks for.
func TestHandover(t *testing.T) {
	put := func(revision int64, key string) client.Revision {
		return client.Revision{Number: revision, Events: []kv.Event{{KV: kv.KV{Key: []byte(key), Mod: revision}}}}
	}
	a, b := kv.Key([]byte("/a")), kv.Key([]byte("/b"))
	f := feedFrom(11)
	defer f.end(context.Canceled)
	old := f.current
	old.coverage = coverage{}.with([]*interest{{keys: spanOf(a)}})
	first := f.want(a, false, permit{revision: 10}, new(cursor))
	wider := &source{coverage: old.with([]*interest{{keys: spanOf(b)}}), stop: func() {}, fetched: reservation{parent: &f.fetched}}
	f.successor = wider
	second := f.want(b, false, permit{revision: 14}, new(cursor))
	f.began(wider, 15)
	f.opened(wider)
	if f.current != old || old.requested != 14 {
		t.Fatalf("the old source is to go on to revision 14, and was asked for %d", old.requested)
	}
	f.received(old, []client.Revision{put(12, "/a"), put(16, "/a")}, 16)
	f.received(wider, []client.Revision{put(15, "/b")}, 15)
	f.received(old, []client.Revision{put(17, "/a")}, 17) // it has been stopped
	if !f.waiting[second] || f.known() != 16 {
		t.Fatalf("the watcher of /b is admitted before its source has reached revision %d", f.known())
	}
	f.received(wider, []client.Revision{put(16, "/a"), put(17, "/a")}, 18)
	<-second.settled
	list, upTo, err := f.read(t.Context(), first, 11, f.known())
	var numbers []int64
	for _, r := range list {
		numbers = append(numbers, r.Number)
	}
	if got := fmt.Sprint(numbers, upTo, err, first.since, second.since); got != "[12 15 16 17] 18 <nil> 11 15" {
		t.Errorf("the revisions, their end, the error and the watchers' starts are %s", got)
	}
}

func TestLogKeepsWhatReadersNeed(t *testing.T) {
	l, reader := newEventLog(newBudget(1<<30)), new(cursor)
	l.hold(reader)
	add := func(count int, read bool) {
		for range count {
			revision := l.revision + 1
			l.add([]client.Revision{{Number: revision, Events: []kv.Event{{KV: kv.KV{Value: make([]byte, 100<<10)}}}}}, revision)
			if read {
				reader.next.Store(revision + 1)
			}
		}
	}
	if add(100, true); l.size > 2*spareLogBytes {
		t.Errorf("the log keeps %d bytes that all have read", l.size)
	}
	if add(200, false); l.first > reader.next.Load() || l.lag() != 200 {
		t.Errorf("the log starts at %d for a reader at %d, and reports a lag of %d", l.first, reader.next.Load(), l.lag())
	}
	if add(200, false); l.size > maxLogBytes {
		t.Errorf("the log keeps %d bytes for a reader that has stopped", l.size)
	}
	if add(10, true); l.size > 2*spareLogBytes || l.budget.used.Load() != int64(l.size) {
		t.Errorf("after the reader has caught up, the log keeps %d bytes and reserves %d", l.size, l.budget.used.Load())
	}
}

// Kubernetes reads a revision through any gateway, and then requests progress until its watch has reached that.
func TestProgressRequestsAskTheReplicasAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := feedFrom(11)
		defer f.end(context.Canceled)
		w := &watches{g: &Gateway{quorum: newQuorumMonitor()}, feed: f, all: map[int64]*watcher{0: {}}}
		refreshes, ticker := map[time.Time]bool{}, time.NewTicker(refreshPause/10)
		defer ticker.Stop()
		for range 30 {
			must(t, w.handle(t.Context(), &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}))
			refreshes[f.current.refreshed] = true
			<-ticker.C
		}
		if len(refreshes) != 3 {
			t.Errorf("30 requests within three pauses have asked the replicas %d times", len(refreshes))
		}
	})
}

func TestAWatcherWaitsIfTheSuccessorDropsItsKeys(t *testing.T) {
	a, b := kv.Key([]byte("/a")), kv.Key([]byte("/b"))
	f := feedFrom(11)
	defer f.end(context.Canceled)
	f.successor = &source{coverage: coverage{}.with([]*interest{{keys: spanOf(a)}}), stop: func() {}, fetched: reservation{parent: &f.fetched}}
	if kept, dropped := f.want(a, false, permit{revision: 10}, new(cursor)), f.want(b, false, permit{revision: 10}, new(cursor)); !f.interests[kept] || !f.waiting[dropped] {
		t.Errorf("while the feed narrows to /a, a watcher of /a is admitted: %v, and one of /b waits: %v", f.interests[kept], f.waiting[dropped])
	}
}

// The log has only what the user was allowed to read at the time.
func TestAWatcherDoesNotRelyOnWhatWasLoggedUnderOtherRules(t *testing.T) {
	keys := kv.Key([]byte("k"))
	f := feedFrom(11)
	defer f.end(context.Canceled)
	f.sawRules(1, 10)
	f.log.open()
	f.received(f.current, nil, 20)
	f.sawRules(1, 20)
	before := f.want(keys, false, permit{revision: 20}, new(cursor))
	f.sawRules(2, 20)
	if after := f.want(keys, false, permit{revision: 20}, new(cursor)); before.since != 11 || after.since != 21 {
		t.Errorf("watchers rely on the log from revision %d before the rules change, and from %d after, want 11 and 21", before.since, after.since)
	}
}
