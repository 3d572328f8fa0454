package host

import (
	"testing"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft"
)

func TestFullWatchListEvictsNoPeerOfTheNewcomer(t *testing.T) {
	var l watchList
	fleet, other := auth.PublicKey{1}, auth.PublicKey{2}
	put := func(client auth.PublicKey, nonce int, now pbft.Ticks) (kept bool) {
		w := &watcher{client, &pbft.Watch{Nonce: uint64(nonce)}, now}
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
