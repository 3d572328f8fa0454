package client_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// following is a call of FollowOf in the background.
type following struct {
	*testing.T
	progress client.Progress

	mu     sync.Mutex
	events []string // key@revision, and the previous value if there is one
	upTo   int64
	err    error
}

// startFollowing returns once the replicas push the changes after the present revision.
func startFollowing(t *testing.T, c *client.Client, s client.Selection) *following {
	t.Helper()
	f := &following{T: t}
	s.Progress = &f.progress
	from := mustPut(t, c, "before", "")
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	t.Cleanup(func() { cancel(); running.Wait() })
	running.Go(func() {
		err := c.FollowOf(ctx, from, s, func(list []client.Revision, upTo int64) error {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.events, f.upTo = append(f.events, describeEvents(list)...), upTo
			return nil
		})
		f.mu.Lock()
		defer f.mu.Unlock()
		f.err = err
	})
	f.await(from)
	f.awaitSubscription(c)
	return f
}

func describeEvents(list []client.Revision) (events []string) {
	for _, r := range list {
		for _, e := range r.Events {
			text := fmt.Sprintf("%s@%d", e.KV.Key, r.Number)
			if e.Prev != nil {
				text += " was " + string(e.Prev.Value)
			}
			events = append(events, text)
		}
	}
	return events
}

func (f *following) awaitSubscription(c *client.Client) {
	f.Helper()
	testcluster.Until(f, "the watch is subscribed", func() bool { s := c.WatchStats(); return s.Subscriptions == 1 && s.Polling == 0 })
}

// await returns the events up to a revision that it has not returned before.
func (f *following) await(revision int64) (events []string) {
	f.Helper()
	f.progress.Request(revision)
	testcluster.Until(f, fmt.Sprint("the watch has reached revision ", revision), func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.err != nil {
			f.Fatal(f.err)
		}
		events, f.events = append(events, f.events...), nil
		return f.upTo >= revision
	})
	return events
}

func mustPut(t *testing.T, c *client.Client, key, value string) int64 {
	t.Helper()
	_, revision, err := c.Put(t.Context(), kv.Put{Key: []byte(key), Value: []byte(value)})
	if err != nil {
		t.Fatal(err)
	}
	return revision
}

func prefixes(list ...string) (ranges []kv.Interval) {
	for _, prefix := range list {
		ranges = append(ranges, kv.Prefix([]byte(prefix)))
	}
	return ranges
}

func TestASubscribedWatchReadsNothingAndSurvivesCompactions(t *testing.T) {
	t.Parallel()
	cluster := startNodes(t, 4, nil)
	watcher, writer := open(t, cluster, time.Minute), open(t, cluster, time.Minute)
	f := startFollowing(t, watcher, client.Selection{Ranges: prefixes("a/", "c/", "c/1"), PrevKV: true})
	agreed, ordered := watcher.Reads()
	var want []string
	var revision int64
	for i := range 20 {
		for _, key := range []string{"a/1", "b/1", "c/1"} {
			revision = mustPut(t, writer, key, fmt.Sprint(i))
			if key == "b/1" {
				continue
			} else if want = append(want, fmt.Sprint(key, "@", revision)); i > 0 {
				want[len(want)-1] += fmt.Sprint(" was ", i-1)
			}
		}
		if _, err := writer.Execute(t.Context(), kv.Compact{Revision: revision}); err != nil {
			t.Fatal(err)
		}
	}
	if got := f.await(mustPut(t, writer, "b/1", "")); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if a, o := watcher.Reads(); a != agreed || o != ordered {
		t.Errorf("the watcher has read %d times", a+o-agreed-ordered)
	}
}

func TestAWatchThatResumesReadsThePastBeforeItSubscribes(t *testing.T) {
	t.Parallel()
	c := open(t, startNodes(t, 4, nil), time.Minute)
	from := mustPut(t, c, "a", "")
	for range 20 {
		mustPut(t, c, "other", "")
	}
	var last int64
	for r, err := range c.Watch(t.Context(), kv.Key([]byte("a")), client.WatchOptions{From: from}) {
		switch {
		case err != nil:
			t.Fatal(err)
		case last != 0 && r.Number == last:
			return
		case r.Number != from || c.WatchStats().Subscriptions != 0:
			t.Fatalf("the watch gets revision %d, with %+v", r.Number, c.WatchStats())
		}
		last = mustPut(t, c, "a", "")
	}
}

func TestAWatchReadsALargeDeleteAndSubscribesAgain(t *testing.T) {
	t.Parallel()
	c := open(t, startNodes(t, 4, nil), time.Minute)
	const batches = 24
	for batch := range batches {
		var txn kv.Txn
		for i := range kv.MaxTxnOps {
			txn.Then = append(txn.Then, kv.Put{Key: fmt.Append(nil, "many/", batch, "/", i)})
		}
		if _, _, err := c.Txn(t.Context(), txn); err != nil {
			t.Fatal(err)
		}
	}
	f := startFollowing(t, c, client.Selection{Keys: kv.Prefix([]byte("many/"))})
	before := c.WatchStats().Fallbacks
	if _, _, err := c.Delete(t.Context(), kv.DeleteRange{Interval: kv.Prefix([]byte("many/"))}); err != nil {
		t.Fatal(err)
	}
	events := f.await(mustPut(t, c, "many/again", ""))
	if len(slices.Compact(slices.Sorted(slices.Values(events)))) != batches*kv.MaxTxnOps+1 || len(events) != batches*kv.MaxTxnOps+1 {
		t.Errorf("got %d events, want %d different ones", len(events), batches*kv.MaxTxnOps+1)
	}
	if f.awaitSubscription(c); c.WatchStats().Fallbacks == before {
		t.Error("no fallback was counted")
	}
}

func TestAWatchOutlivesRestartsOfEveryNode(t *testing.T) {
	t.Parallel()
	cluster := startNodes(t, 4, nil)
	c := open(t, cluster, time.Minute)
	f := startFollowing(t, c, client.Selection{Keys: kv.Key([]byte("k"))})
	step := func() {
		t.Helper()
		revision := mustPut(t, c, "k", "")
		if got := f.await(revision); !slices.Equal(got, []string{fmt.Sprint("k@", revision)}) {
			t.Fatalf("got %q for revision %d", got, revision)
		}
	}
	for id := range 4 {
		cluster.Stop(id)
		step()
		cluster.Start(id, node.Options{})
		testcluster.AwaitLinks(t, c, 4)
		step()
	}
	cluster.StopAll()
	for id := range 4 {
		cluster.Start(id, node.Options{})
	}
	step()
	f.awaitSubscription(c)
}

func TestManyRangesAreWidenedAndReadAlike(t *testing.T) {
	t.Parallel()
	c := open(t, startNodes(t, 1, nil), time.Minute)
	var ranges []kv.Interval
	for i := range 600 {
		ranges = append(ranges, kv.Key(fmt.Appendf(nil, "%d/%03d", i%20, 2*i)))
	}
	f := startFollowing(t, c, client.Selection{Ranges: ranges})
	first := mustPut(t, c, "first", "")
	var writers sync.WaitGroup
	for i := range 1200 { // every other key lies between two that are selected
		writers.Go(func() {
			both := kv.Txn{Then: []kv.Op{kv.Put{Key: fmt.Appendf(nil, "%d/%03d", i/2%20, i)}, kv.Put{Key: ranges[(i/2+7)%600].Key}}}
			if _, _, err := c.Txn(t.Context(), both); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	last := mustPut(t, c, "last", "")
	pushed := f.await(last)
	var read []string
	for from := first; from <= last; {
		list, next, err := c.RevisionsOf(t.Context(), from, last, client.Selection{Ranges: ranges})
		if err != nil || !slices.IsSortedFunc(list, func(a, b client.Revision) int { return int(a.Number - b.Number) }) {
			t.Fatalf("the revisions are out of order, or cannot be read: %v", err)
		}
		read, from = append(read, describeEvents(list)...), next
	}
	slices.Sort(pushed)
	if slices.Sort(read); len(pushed) != 600+1200 || !slices.Equal(read, pushed) {
		t.Errorf("%d events were pushed and %d read, want the same 1800", len(pushed), len(read))
	}
}

// A program of an earlier release may wait for upTo to pass its own write of another key.
func TestFollowOfAsksForTheRevisionsOfOtherKeys(t *testing.T) {
	t.Parallel()
	c := open(t, startNodes(t, 1, nil), time.Minute)
	const rounds = 24 // the renewals alone would take two minutes
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	written, seen := mustPut(t, c, "other", ""), 0
	err := c.FollowOf(ctx, written, client.Selection{Keys: kv.Key([]byte("quiet"))}, func(_ []client.Revision, upTo int64) error {
		if upTo < written {
			return nil
		} else if seen++; seen == rounds {
			return io.EOF
		}
		written = mustPut(t, c, "other", "")
		return nil
	})
	if err != io.EOF {
		t.Errorf("after %d of %d revisions: %v", seen, rounds, err)
	}
}

// A watch from revision 0 begins with a read, and any other with a subscription.
func TestConfirmPrecedesTheChanges(t *testing.T) {
	t.Parallel()
	c := open(t, startNodes(t, 1, nil), time.Minute)
	for _, from := range []int64{0, mustPut(t, c, "k", "")} {
		selection := client.Selection{Confirm: func(context.Context) error { return io.EOF }}
		err := c.FollowOf(t.Context(), from, selection, func(_ []client.Revision, upTo int64) error {
			return fmt.Errorf("revision %d comes unconfirmed", upTo)
		})
		if err != io.EOF {
			t.Errorf("from revision %d: %v", from, err)
		}
	}
}
