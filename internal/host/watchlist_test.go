package host

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestFullWatchListEvictsNoPeerOfTheNewcomer(t *testing.T) {
	var l watchList
	fleet, other := auth.PublicKey{1}, auth.PublicKey{2}
	put := func(client auth.PublicKey, nonce int, now message.Ticks) (kept bool) {
		w := &watcher{client, &message.Watch{Nonce: uint64(nonce)}, now}
		l.put(w)
		return l.byID[w.id()] != nil
	}
	for nonce := range maxWatchers {
		put(fleet, nonce, 1)
	}
	if len(l.list) != maxWatchers || put(fleet, maxWatchers, 200) {
		t.Fatalf("one key has %d watches, or has evicted its own", len(l.list))
	}
	if !put(other, 0, 200) || put(fleet, maxWatchers-1, 200) || len(l.list) != maxWatchers {
		t.Error("another key has found no room, or the evicted watch has come back")
	}
	if put(fleet, 0, watchTicks); !put(fleet, maxWatchers, watchTicks+2) || len(l.list) != 3 {
		t.Errorf("%d watches are left, want the 3 that are recent", len(l.list))
	}
}

// One key can leave a full list of watches that never fall due.
func TestOnlyADueWatchCostsASlotAPass(t *testing.T) {
	var l watchList
	put := func(nonce uint64, keyspace string, after uint64) {
		l.put(&watcher{Watch: &message.Watch{Nonce: nonce, Keyspace: []byte(keyspace), After: after}})
	}
	told := func(keyspace string, version uint64) (nonces []uint64) {
		l.removeDue([]byte(keyspace), version, func(w *watcher) { nonces = append(nonces, w.Nonce) })
		return nonces
	}
	put(1, "a", 100)
	put(2, "a", 5)
	put(3, "a", 100)
	put(3, "b", 5) // a repetition may differ
	put(4, "a", 6)
	if got := told("a", 6); !slices.Equal(got, []uint64{2}) {
		t.Errorf("version 6 is news to %v", got)
	}
	if got := told("a", 7); !slices.Equal(got, []uint64{4}) {
		t.Errorf("version 7 is news to %v", got)
	}
	list := l.list
	l.list = []*watcher{nil} // a pass would panic
	if told("a", 100) != nil || told("b", 5) != nil || told("c", 1000) != nil {
		t.Error("a watch was told too early")
	}
	l.list = list
	if got := append(told("a", 101), told("b", 6)...); !slices.Equal(got, []uint64{1, 3}) || len(l.byKeyspace)+len(l.byID)+l.counts.Owners() > 0 {
		t.Errorf("%v were told, and %v remain", got, l.byKeyspace)
	}
}
