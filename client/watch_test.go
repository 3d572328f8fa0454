package client_test

import (
	"errors"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// TestPreviousPairsAreComplete: one revision deletes much more than an answer holds.
func TestPreviousPairsAreComplete(t *testing.T) {
	testenv.Slow(t)
	c := open(t, startNodes(t, 1, nil), time.Minute)
	const count, size = 20, 1 << 20 // each in an answer of its own
	for i := range count {
		if _, _, err := c.Put(t.Context(), kv.Put{Key: []byte{'k', byte(i)}, Value: make([]byte, size)}); err != nil {
			t.Fatal(err)
		}
	}
	_, deleted, err := c.Delete(t.Context(), kv.DeleteRange{Interval: kv.Prefix([]byte("k"))})
	if err != nil {
		t.Fatal(err)
	}
	_, last, err := c.Put(t.Context(), kv.Put{Key: []byte("k")})
	if err != nil {
		t.Fatal(err)
	}
	list, next, err := c.Revisions(t.Context(), deleted, last, true)
	if err != nil || len(list) != 1 || len(list[0].Events) != count || next != last {
		t.Fatalf("%d revisions, then %d: %v", len(list), next, err)
	}
	known := 0
	for _, e := range list[0].Events {
		if e.Prev != nil && len(e.Prev.Value) == size {
			known++
		}
	}
	if known != count {
		t.Errorf("%d previous pairs, want %d", known, count)
	}
}

func TestReceivedEndsALongRevision(t *testing.T) {
	c := open(t, startNodes(t, 1, nil), time.Minute)
	for i := range 2 {
		if _, _, err := c.Put(t.Context(), kv.Put{Key: []byte{'k', byte(i)}, Value: make([]byte, 1<<20)}); err != nil {
			t.Fatal(err)
		}
	}
	all := kv.Prefix([]byte("k"))
	deleted, err := c.ExecuteAll(t.Context(), kv.DeleteRange{Interval: all, PrevKV: true}, nil)
	if err != nil || len(deleted.Reply.(kv.DeleteReply).Prev) != 2 {
		t.Fatalf("the previous pairs are incomplete: %v", err)
	}
	enough, size := errors.New("enough"), 0
	_, _, err = c.RevisionsOf(t.Context(), deleted.Revision, deleted.Revision, client.Selection{Keys: all, PrevKV: true, Received: func(bytes int) error {
		size += bytes
		return enough
	}})
	if !errors.Is(err, enough) || size>>20 != 1 {
		t.Errorf("received %d bytes: %v", size, err)
	}
}
