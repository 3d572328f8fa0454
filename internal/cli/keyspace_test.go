package cli

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

func TestKeyspaceDeleteEndsWatches(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, key := startDemo(t), []byte("k")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	app, err := client.Open(client.Options{Dir: c.dir, Keyspace: "staging", Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()
	for _, want := range []int64{2, 5} {
		_, revision, err := app.Put(ctx, kv.Put{Key: key})
		if err != nil || revision != want {
			t.Fatalf("got revision %d, want %d: %v", revision, want, err)
		}
		for r, err := range app.Watch(ctx, kv.Interval{Key: key}, client.WatchOptions{From: revision}) {
			if r.Number == revision {
				c.ok("", "keyspace", "delete", "staging", "--yes", "--wait")
			} else if !errors.Is(err, kv.CodeCompacted) {
				t.Fatalf("the watch gives %+v, %v", r, err)
			}
		}
		if _, found, err := app.Get(ctx, key); found || err != nil || strings.Contains(c.ok("", "keyspace", "ls"), "staging") {
			t.Fatalf("the keyspace remains; key found: %v, error: %v", found, err)
		}
	}
}
