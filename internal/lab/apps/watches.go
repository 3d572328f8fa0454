package apps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// watcher writes a few keys, and then resumes a watch until that has reported the last write. After
// an error that tells it to, it starts again with new keys.
type watcher struct {
	*Run
	data   *Dataset
	prefix string
	began  model.Moment
	mirror model.Mirror // nil before it has a position
	from   client.TableWatchOptions
	last   kv.Put
}

func (r *Run) watches() Step {
	keyspace, table := &watcher{Run: r, data: r.Shop}, &watcher{Run: r, data: r.Bank}
	return func(ctx context.Context) error { return errors.Join(keyspace.step(ctx), table.step(ctx)) }
}

func (w *watcher) step(ctx context.Context) error {
	if w.mirror == nil {
		if err := w.start(ctx); err != nil {
			return err
		}
	}
	for range 2 {
		if err := w.write(ctx); err != nil {
			return err
		}
	}
	return w.follow(ctx, w.sawLastWrite)
}

func (w *watcher) write(ctx context.Context) error {
	w.last = kv.Put{Key: fmt.Appendf(nil, "%s/%d", w.prefix, rand.IntN(4)), Value: []byte(w.Unique("v"))}
	return w.data.With(ctx, func(s Store) error { _, _, err := s.Put(ctx, w.last); return err })
}

func (w *watcher) sawLastWrite() bool {
	return w.mirror[string(w.last.Key)].Checksum == model.StateOf(kv.KV{Value: w.last.Value}).Checksum
}

// A subscribed watcher writes for this long in each step, with pauses of up to writePause.
const (
	subscribedTime = 2 * time.Second
	writePause     = 300 * time.Millisecond
)

// subscriptions keeps its watches open while it writes, so that the replicas push the events, and
// faults and commands meet open subscriptions. The application "watches" mostly resumes in the past.
func (r *Run) subscriptions() Step {
	keyspace, table := &watcher{Run: r, data: r.Shop}, &watcher{Run: r, data: r.Bank}
	return func(ctx context.Context) error {
		return errors.Join(keyspace.stepSubscribed(ctx), table.stepSubscribed(ctx))
	}
}

func (w *watcher) stepSubscribed(ctx context.Context) error {
	if err := w.step(ctx); err != nil {
		return err
	}
	failed, end := w.write(ctx), time.Now().Add(subscribedTime)
	if failed != nil {
		return failed
	}
	err := w.follow(ctx, func() bool {
		if !w.sawLastWrite() {
			return false
		} else if time.Now().After(end) {
			return true
		}
		async.Sleep(ctx, rand.N(writePause))
		failed = w.write(ctx)
		return failed != nil
	})
	return cmp.Or(err, failed)
}

func (w *watcher) start(ctx context.Context) (err error) {
	w.began = model.Now()
	w.prefix, w.mirror, w.from = w.Unique("watched/"), model.Mirror{}, client.TableWatchOptions{Progress: true}
	if w.data.IsTable {
		err = w.follow(ctx, func() bool { return true })
	} else {
		_, w.from.From, err = w.data.Keyspace().Range(ctx, kv.Range{Interval: kv.Key([]byte(w.prefix))})
		w.from.From++
	}
	if err != nil {
		w.mirror = nil
	}
	return err
}

func (w *watcher) follow(ctx context.Context, enough func() bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(CallTimeout, cancel).Stop()
	keys := kv.Prefix([]byte(w.prefix))
	if w.data.IsTable {
		return w.data.WithTable(ctx, func(t *client.Table) error {
			for r, err := range t.Watch(ctx, keys, w.from) {
				w.from.Cursor = cmp.Or(r.Cursor, w.from.Cursor)
				if err := w.receive(ctx, r.Revision, err); err != nil || enough() {
					return err
				}
			}
			return cmp.Or(ctx.Err(), model.CheckWatchEnd(nil))
		})
	}
	for r, err := range w.data.Keyspace().Watch(ctx, keys, w.from.WatchOptions) {
		w.from.From = max(w.from.From, r.Number+1)
		if err := w.receive(ctx, r, err); err != nil || enough() {
			return err
		}
	}
	return cmp.Or(ctx.Err(), model.CheckWatchEnd(nil))
}

func (w *watcher) receive(ctx context.Context, r client.Revision, err error) error {
	switch {
	case err == nil:
		err = w.mirror.Apply(r)
	case ctx.Err() != nil:
		return err // the position stays, so a watch that is stuck fails the last step of the run
	default:
		err = w.judgeWatchEnd(w.began, cmp.Or(model.CheckWatchEnd(err), err))
	}
	if err != nil {
		w.mirror = nil
	}
	return err
}

// judgeWatchEnd requires a reason for the end of a watch that has begun at a moment. No outage is one.
func (r *Run) judgeWatchEnd(began model.Moment, err error) error {
	if isViolation(err) || r.rolledBack(began) || r.Excuses(Rebuilt, began) || r.Excuses(LostHistory, began) {
		return err
	}
	return model.Watches.Violated("a watch has ended: %v", err)
}
