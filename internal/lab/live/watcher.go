package live

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

var allKeys = kv.Interval{Key: []byte{0}, End: []byte{0}}

// mirror is a keyspace as a watch of all its keys has described it.
type mirror struct {
	revision atomic.Int64 // the last one applied
	keys     model.Mirror
}

// apply fails if a revision, or an event of one of its keys, is missing or repeated.
func (m *mirror) apply(r client.Revision) error {
	if last := m.revision.Load(); r.Number != last+1 {
		return fmt.Errorf("a watch went from revision %d to %d", last, r.Number)
	}
	if err := m.keys.Apply(r); err != nil {
		return err
	}
	m.revision.Store(r.Number)
	return nil
}

// watcher mirrors a keyspace that was empty when it began.
type watcher struct {
	mirror
	c     *client.Client
	stop  context.CancelFunc
	ended chan struct{}
	err   error // why it ended
}

func startWatcher(ctx context.Context, c *client.Client) (*watcher, error) {
	revision, err := revisionOf(ctx, c)
	if err != nil {
		return nil, err
	}
	w := &watcher{c: c, ended: make(chan struct{})}
	w.keys = model.Mirror{}
	w.revision.Store(revision)
	ctx, w.stop = context.WithCancel(ctx)
	go func() {
		defer close(w.ended)
		for r, err := range c.Watch(ctx, allKeys, client.WatchOptions{From: revision + 1}) {
			if w.err = err; err == nil {
				w.err = w.apply(r)
			}
			if w.err != nil {
				return
			}
		}
	}()
	return w, nil
}

func revisionOf(ctx context.Context, c *client.Client) (int64, error) {
	_, revision, err := c.Range(ctx, kv.Range{Interval: kv.Interval{Key: []byte("k")}, CountOnly: true})
	return revision, err
}

// endAt ends the watch once it has delivered a revision, and returns what went wrong with it.
func (w *watcher) endAt(ctx context.Context, last int64) error {
	for w.revision.Load() < last {
		select {
		case <-w.ended:
			return w.err
		case <-ctx.Done():
			return fmt.Errorf("a watch stays at revision %d of %d", w.revision.Load(), last)
		case <-time.After(10 * time.Millisecond):
		}
	}
	w.stop()
	<-w.ended
	if errors.Is(w.err, context.Canceled) {
		return nil
	}
	return w.err
}

// finish waits until the watch has caught up, ends it, and compares the mirror with the store.
func (w *watcher) finish(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	last, err := revisionOf(ctx, w.c)
	if err != nil {
		return err
	}
	if err := w.endAt(ctx, last); err != nil {
		return err
	}
	stored := model.Mirror{}
	err = w.c.Pages(ctx, kv.Range{Interval: allKeys, Revision: w.revision.Load()}, func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			stored[string(pair.Key)] = model.StateOf(pair)
		}
		return nil
	})
	if err == nil && !maps.Equal(stored, w.keys) {
		err = fmt.Errorf("a watch's events do not add up to the keys at revision %d", w.revision.Load())
	}
	return err
}
