package compat

import (
	"context"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

const watchedPrefix = "watched/"

// watchedWrites is the only writer of a keyspace. It derives the events that watchers must report
// from its own writes, so they do not depend on the history that the nodes keep.
type watchedWrites struct {
	ctx      context.Context
	store    *client.Client
	revision int64             // of the last write
	keys     map[string]*kv.KV // as of that revision
	events   []kv.Event        // of watchedPrefix, in order
}

func newWatchedWrites(t *testing.T, dir string) *watchedWrites {
	return &watchedWrites{ctx: t.Context(), store: connect(t, dir, "default"), revision: 1, keys: map[string]*kv.KV{}}
}

// round creates, overwrites and deletes keys, alone and in transactions, within and beside the prefix.
// It ends with a watched key, so a watcher that has reported the last event has passed all writes.
func (w *watchedWrites) round() error {
	put := func(key string, repeats int) kv.Op {
		return kv.Put{Key: []byte(key), Value: []byte(strings.Repeat(fmt.Sprint(w.revision, key), repeats))}
	}
	remove := func(key string) kv.Op { return kv.DeleteRange{Interval: kv.Key([]byte(key))} }
	const a, b, c = watchedPrefix + "a", watchedPrefix + "b", watchedPrefix + "c"
	for _, ops := range [][]kv.Op{
		{put(a, 1)},
		{put("other", 1)},
		{put("other", 2), put(a, 300), put(b, 1), put(c, 0)},
		{put(b, 2), put(a, 200)},
		{remove(b), put(c, 1)},
		{remove(c)},
		{put(a, 2)},
	} {
		_, revision, err := w.store.Txn(w.ctx, kv.Txn{Then: ops})
		if err != nil {
			return err
		}
		w.revision = revision
		for _, op := range ops {
			w.record(op)
		}
	}
	return nil
}

func (w *watchedWrites) record(op kv.Op) {
	var e kv.Event
	switch op := op.(type) {
	case kv.Put:
		e = kv.Event{KV: kv.KV{Key: op.Key, Value: op.Value, Create: w.revision, Mod: w.revision, Version: 1}, Prev: w.keys[string(op.Key)]}
		if e.Prev != nil {
			e.KV.Create, e.KV.Version = e.Prev.Create, e.Prev.Version+1
		}
		w.keys[string(op.Key)] = &e.KV
	case kv.DeleteRange:
		e = kv.Event{Deleted: true, KV: kv.KV{Key: op.Key, Mod: w.revision}, Prev: w.keys[string(op.Key)]}
		delete(w.keys, string(op.Key))
	}
	if strings.HasPrefix(string(e.KV.Key), watchedPrefix) {
		w.events = append(w.events, e)
	}
}

// requireSeenBy waits until each watcher has reported exactly the events since its first revision.
// It fails at once on a wrong event, or on a watch that has ended.
func (w *watchedWrites) requireSeenBy(t *testing.T, watchers []*watcher) {
	t.Helper()
	for _, watcher := range watchers {
		var want []string
		for _, e := range w.events {
			if e.KV.Mod >= watcher.from {
				want = append(want, describeEvent(e))
			}
		}
		name := fmt.Sprintf("%s, watching from revision %d,", watcher.name, watcher.from)
		testcluster.Await(t, func() error {
			got, err := watcher.received()
			if err != nil {
				t.Fatalf("%s has ended: %v", name, err)
			}
			for i, e := range got {
				if i == len(want) {
					t.Fatalf("%s reports an event too many: %s", name, describeEvent(e))
				} else if describeEvent(e) != want[i] {
					t.Fatalf("%s reports a wrong event\ngot  %s\nwant %s", name, describeEvent(e), want[i])
				}
			}
			if len(got) < len(want) {
				return fmt.Errorf("%s has not reported %s", name, want[len(got)])
			}
			return nil
		})
	}
}

func describeEvent(e kv.Event) string {
	describe := func(p *kv.KV) string {
		if p == nil {
			return "none"
		}
		return fmt.Sprintf("%s=%.24q (%d bytes, CRC %08x, create %d, mod %d, version %d)",
			p.Key, p.Value, len(p.Value), crc32.ChecksumIEEE(p.Value), p.Create, p.Mod, p.Version)
	}
	return fmt.Sprintf("%s, deleted: %t, previous: %s", describe(&e.KV), e.Deleted, describe(e.Prev))
}
