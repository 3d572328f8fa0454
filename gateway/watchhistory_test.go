package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// pastCluster has an event in every revision, and answers with at most 50 after a second.
type pastCluster struct {
	*testing.T
	cache *historyCache
	room  int

	mu    sync.Mutex
	reads []string
}

func (c *pastCluster) catchUp(ctx context.Context, key historyKey, from, to int64) error {
	for from <= to {
		list, upTo, err := c.cache.read(ctx, key, from, to, c.room, func(to int64) (list []client.Revision, next int64, _ error) {
			<-time.After(time.Second)
			c.mu.Lock()
			defer c.mu.Unlock()
			for next = from; next <= min(to, from+49); next++ {
				list = append(list, client.Revision{Number: next})
			}
			c.reads = append(c.reads, fmt.Sprint(from, "-", next-1))
			return list, next, ctx.Err()
		})
		if err != nil {
			return err
		}
		if int64(len(list)) != upTo+1-from || list[0].Number != from || upTo > to {
			c.Errorf("from %d to %d, a watcher gets %d revisions up to %d", from, to, len(list), upTo)
		}
		from = upTo + 1
	}
	return nil
}

func TestWatchersShareTheHistory(t *testing.T) {
	type watcher struct {
		key      historyKey
		from, to int64
		patience time.Duration
	}
	const hour, large = time.Hour, 1 << 20
	for name, x := range map[string]struct {
		room     int
		watchers []watcher
		want     []string
	}{
		"other revisions":  {large, []watcher{{historyKey{}, 70, 99, hour}, {historyKey{}, 72, 90, hour}, {historyKey{}, 60, 105, hour}}, []string{"100-105", "60-69", "70-99"}},
		"no room":          {0, slices.Repeat([]watcher{{historyKey{}, 1, 50, hour}}, 100), []string{"1-50"}},
		"room for a page":  {4000, slices.Repeat([]watcher{{historyKey{}, 1, 150, hour}}, 100), []string{"1-50", "101-150", "51-100"}},
		"the first leaves": {large, []watcher{{historyKey{}, 1, 9, time.Millisecond}, {historyKey{}, 2, 9, hour}}, []string{"1-9", "2-9"}},
		"other selections": {large, []watcher{{historyKey{}, 1, 9, hour}, {historyKey{prev: true}, 1, 9, hour}, {historyKey{rules: 1}, 1, 9, hour}, {historyKey{end: "z"}, 1, 9, hour}},
			slices.Repeat([]string{"1-9"}, 4)},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newBudget(0)
			c := &pastCluster{T: t, cache: newHistoryCache(b), room: x.room}
			var watching sync.WaitGroup
			for _, one := range x.watchers {
				watching.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), one.patience)
					defer cancel()
					if err := c.catchUp(ctx, one.key, one.from, one.to); (err == nil) != (one.patience == hour) {
						t.Errorf("%s: a watcher ends with %v", name, err)
					}
				})
				synctest.Wait()
			}
			watching.Wait()
			if slices.Sort(c.reads); !slices.Equal(c.reads, x.want) || b.used.Load() > int64(x.room) {
				t.Errorf("%s: the reads are %v, and keep %d bytes", name, c.reads, b.used.Load())
			}
			<-time.After(historyAge + time.Second)
			if b.used.Load() != 0 || len(c.cache.pages)+len(c.cache.reading) != 0 {
				t.Errorf("%s: %d bytes never expire", name, b.used.Load())
			}
		})
	}
}

func TestOnlyAVerdictEndsAReadOfTheHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reads, began := 0, time.Now()
		err := untilAnswered(t.Context(), func() error {
			if reads++; time.Since(began) < time.Minute {
				return client.Refuse("read again", "no answer in time")
			}
			return &client.Error{Err: kv.CodeCompacted}
		})
		if !errors.Is(err, kv.CodeCompacted) || reads > 70 {
			t.Errorf("%d reads end with %v", reads, err)
		}
	})
}

func TestWatchersThatResumeTogetherReadOnce(t *testing.T) {
	w := startWatched(t, Options{})
	resume := prefixWatch("resumed/")
	resume.StartRevision = w.put("other", "")
	const watchers, size = 40, 200 << 10 // a long read
	last := w.put("resumed/k", string(make([]byte, size)))
	var streams []watchStream
	for range watchers {
		streams = append(streams, w.stream(w.ctx))
		streams[len(streams)-1].create(resume)
	}
	for _, s := range streams {
		if events := s.events(last); len(events) != 1 || len(events[0].Kv.Value) != size {
			t.Fatalf("a watcher gets %d events", len(events))
		}
	}
	past := w.g.users.allFeeds()[0].past
	past.mu.Lock()
	defer past.mu.Unlock()
	if len(past.order) > 1 {
		t.Errorf("the gateway has read %d pages", len(past.order))
	}
}
