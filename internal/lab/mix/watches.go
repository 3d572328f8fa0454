package mix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// watcher writes a few keys, and then resumes a watch until that has reported the last write. After
// an error that tells it to, it starts again with new keys.
type watcher struct {
	*run
	data   *dataset
	prefix string
	mirror model.Mirror // nil before it has a position
	from   client.TableWatchOptions
}

func (r *run) watches() step {
	keyspace, table := &watcher{run: r, data: r.shop}, &watcher{run: r, data: r.bank}
	return func(ctx context.Context) error { return errors.Join(keyspace.step(ctx), table.step(ctx)) }
}

func (w *watcher) step(ctx context.Context) error {
	if w.mirror == nil {
		if err := w.start(ctx); err != nil {
			return err
		}
	}
	var last kv.Put
	for range 2 {
		last = kv.Put{Key: fmt.Appendf(nil, "%s/%d", w.prefix, rand.IntN(4)), Value: []byte(w.unique("v"))}
		if err := w.data.with(ctx, func(s store) error { _, _, err := s.Put(ctx, last); return err }); err != nil {
			return err
		}
	}
	want := model.StateOf(kv.KV{Value: last.Value}).Checksum
	return w.follow(ctx, func() bool { return w.mirror[string(last.Key)].Checksum == want })
}

func (w *watcher) start(ctx context.Context) (err error) {
	w.prefix, w.mirror, w.from = w.unique("watched/"), model.Mirror{}, client.TableWatchOptions{Progress: true}
	if w.data.isTable {
		err = w.follow(ctx, func() bool { return true })
	} else {
		_, w.from.From, err = w.data.keyspace().Range(ctx, kv.Range{Interval: kv.Key([]byte(w.prefix))})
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
	defer time.AfterFunc(callTimeout, cancel).Stop()
	keys := kv.Prefix([]byte(w.prefix))
	if w.data.isTable {
		return w.data.withTable(ctx, func(t *client.Table) error {
			for r, err := range t.Watch(ctx, keys, w.from) {
				w.from.Cursor = cmp.Or(r.Cursor, w.from.Cursor)
				if err := w.receive(ctx, r.Revision, err); err != nil || enough() {
					return err
				}
			}
			return cmp.Or(ctx.Err(), model.CheckWatchEnd(nil))
		})
	}
	for r, err := range w.data.keyspace().Watch(ctx, keys, w.from.WatchOptions) {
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
		err = cmp.Or(model.CheckWatchEnd(err), err)
	}
	if err != nil {
		w.mirror = nil
	}
	return err
}
