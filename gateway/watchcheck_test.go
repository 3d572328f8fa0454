package gateway

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

func TestWatchersShareChecks(t *testing.T) {
	var shared sharedCheck
	now, reads := time.Now(), 0
	ask := func(keys kv.Interval) error { // the user may read app/
		if reads++; len(keys.Key) == 0 {
			return nil
		}
		if !bytes.HasPrefix(keys.Key, []byte("app/")) || string(keys.End) > "app0" || string(keys.End) == "\x00" {
			return rpctypes.ErrGRPCPermissionDenied
		}
		return nil
	}
	for i := range 5000 {
		if err := shared.check(kv.Prefix(fmt.Appendf(nil, "app/%04d/", i)), now, ask); err != nil || reads > 5 {
			t.Fatalf("watcher %d: %v after %d reads", i, err, reads)
		}
	}
	key := []byte("app/1")
	for _, keys := range []kv.Interval{{Key: []byte("b")}, {Key: key, End: []byte("b")}, {Key: key, End: []byte{0}}} {
		if c := shared; c.check(keys, now, ask) == nil || c.check(kv.Interval{Key: key}, now, ask) != nil {
			t.Errorf("%q was admitted, or kept the next watcher out", keys)
		}
	}
	revoked := func(kv.Interval) error { return rpctypes.ErrGRPCPermissionDenied }
	rewound := shared
	if rewound.rewound = true; rewound.check(kv.Interval{Key: key}, now, revoked) == nil {
		t.Error("a check was shared after the keyspace was deleted")
	}
	if shared.check(kv.Interval{Key: key}, now.Add(sharedCheckAge), revoked) == nil {
		t.Error("an expired check admitted a watcher")
	}
}

func TestWatchCachesStayWithinTheBudget(t *testing.T) {
	b := newBudget(8 << 20)
	feeds := []*feed{newFeed(nil, login{}, b), newFeed(nil, login{}, b), newFeed(nil, login{}, b)}
	for _, f := range feeds {
		f.log.open()
		f.log.hold(new(cursor)) // a reader that never reads
	}
	for i, size := range []int{100 << 10, 200 << 10, 200 << 10, 1 << 20, 100} {
		revision := int64(i + 2)
		for _, f := range feeds {
			f.log.add([]client.Revision{{Number: revision, Events: []kv.Event{{KV: kv.KV{Value: make([]byte, size)}}}}}, revision)
		}
		list, first := feeds[0].cached(revision, revision)
		fits, used := size < 1<<20, b.used.Load()
		if (len(list) == 1) != fits || (first <= revision) != fits || used > b.limit/8 || fits && used < int64(3*size) {
			t.Fatalf("revision %d: %d cached from %d on, %d bytes reserved", revision, len(list), first, used)
		}
	}
	for _, f := range feeds {
		f.end(context.Canceled)
	}
	if b.used.Load() != 0 || b.feeds.Load() != 0 {
		t.Errorf("%d bytes of %d feeds remain", b.used.Load(), b.feeds.Load())
	}
}
