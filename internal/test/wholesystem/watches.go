package wholesystem

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// watcher mirrors the keys of a prefix from one watch. Nothing that a run does is a reason for that to end.
type watcher struct {
	name string

	mu      sync.Mutex
	mirror  model.Mirror
	reached int64         // the revision of the newest event
	news    chan struct{} // closed and replaced when that rises
}

// watch starts a watcher after a delay. The prefix must be empty before the revision from.
func (r *run) watch(ctx context.Context, via api, prefix string, from int64, delay time.Duration) *watcher {
	w := &watcher{name: fmt.Sprintf("the watch of %s through %v", prefix, via), mirror: model.Mirror{}, reached: from - 1, news: make(chan struct{})}
	r.background.Go(func() {
		launch.Sleep(ctx, delay)
		err := via.watch(ctx, prefix, from, func(revision client.Revision) error {
			r.history.Info("event", "of", w.name, "revision", revision.Number, "keys", len(revision.Events))
			return w.receive(revision)
		})
		if _, violated := errors.AsType[*model.Violation](err); !violated && ctx.Err() == nil {
			err = model.Watches.Violated("it has ended: %v", err)
		} else if !violated {
			return
		}
		r.note(w.name, err)
	})
	return w
}

func (w *watcher) receive(r client.Revision) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.Number <= w.reached {
		return model.Watches.Violated("revision %d has come after revision %d", r.Number, w.reached)
	}
	close(w.news)
	w.reached, w.news = r.Number, make(chan struct{})
	return w.mirror.Apply(r)
}

// await returns the mirror once it has a revision in which its keys have changed.
func (w *watcher) await(ctx context.Context, revision int64) (model.Mirror, error) {
	for {
		w.mu.Lock()
		mirror, reached, news := maps.Clone(w.mirror), w.reached, w.news
		w.mu.Unlock()
		if reached >= revision {
			return mirror, nil
		}
		select {
		case <-news:
		case <-ctx.Done(): // the patience has run out, or another violation has come first
			return nil, model.Watches.Violated("%s stays at revision %d, and lacks revision %d", w.name, reached, revision)
		}
	}
}

// expect waits for the event of an acknowledged put, and compares it unless a later one has followed.
func (w *watcher) expect(ctx context.Context, put kv.KV) error {
	mirror, err := w.await(ctx, put.Mod)
	if got := mirror[string(put.Key)]; err == nil && (got.Mod < put.Mod || got.Mod == put.Mod && got.Checksum != model.StateOf(put).Checksum) {
		return model.Watches.Violated("%s has %+v for the put of %s in revision %d", w.name, got, put.Key, put.Mod)
	}
	return err
}

const steadyPrefix = "watched/steady/"

// watches has a watcher on each API for the whole run. In each step, others come and go during a burst of writes.
type watches struct {
	*run
	steady []*watcher
}

func (r *run) startWatches(ctx context.Context) (application, error) {
	return &watches{r, []*watcher{r.watch(ctx, r.shop.direct, steadyPrefix, 1, 0), r.watch(ctx, r.shop.gateway, steadyPrefix, 1, 0)}}, nil
}

func (w *watches) step(ctx context.Context) error {
	const burst, burstTime = 3, 15 * time.Millisecond
	watching, leave := context.WithCancel(ctx)
	defer leave()
	keys := []string{fmt.Sprint(steadyPrefix, rand.IntN(3))}
	watchers := map[*watcher]string{w.steady[0]: keys[0], w.steady[1]: keys[0]}
	for range 1 + rand.IntN(3) {
		prefix := w.unique("watched/") + "/"
		keys = append(keys, prefix+"key")
		watchers[w.watch(watching, w.shop.anyAPI(), prefix, w.shop.revisions.Newest()+1, rand.N(burstTime))] = prefix + "key"
	}
	var last kv.KV
	for range burst {
		value := w.unique("v")
		revision, _, err := w.shop.write(ctx, w.shop.anyAPI(), value, keys...)
		if err != nil {
			return err
		}
		last = kv.KV{Value: []byte(value), Mod: revision}
	}
	for watcher, key := range watchers {
		last.Key = []byte(key)
		if err := watcher.expect(ctx, last); err != nil {
			return err
		}
	}
	return nil
}

func (w *watches) verify(ctx context.Context) error {
	found, err := w.shop.read(ctx, w.shop.anyAPI(), steadyPrefix)
	for _, pair := range found {
		for _, watcher := range w.steady {
			if err == nil {
				err = watcher.expect(ctx, pair)
			}
		}
	}
	return err
}
