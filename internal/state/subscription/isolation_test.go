package subscription

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/kv"
)

// One short delete can have gigabytes of previous values.
func TestASlotCapturesBoundedBytes(t *testing.T) {
	g := newGroup(t, 1)
	const valueBytes = 1 << 20
	const most = maxCaptured / valueBytes
	for i := range most + 4 {
		g.slot(put(fmt.Sprint("k", i), valueBytes))
	}
	w := g.watch("k", withPrevious)
	g.slot(kv.DeleteRange{Interval: kv.Prefix([]byte("k"))})
	if read := g.replicas[0].hub.Stats().PreviousValuesRead; read > most || w.State() != Over {
		t.Errorf("the replica has read %d previous values, and the subscription is in state %d", read, w.State())
	}
	w.check(g.revision() - 1)
}

func TestManyKeysTogetherEarnOneShare(t *testing.T) {
	all := accounts{byClient: map[auth.PublicKey]*account{}}
	const keys = 16
	for i := range byte(keys) {
		all.charge(all.of(auth.PublicKey{i}), pauseDebt)
	}
	all.earn(1)
	for i, a := range all.all {
		if earned := pauseDebt - a.debt; earned != allWorkPerTick/keys {
			t.Errorf("key %d earns %d in a tick, want %d", i, earned, allWorkPerTick/keys)
		}
	}
}

func TestALinkThatWasSlowBuysALiarNoTimeLater(t *testing.T) {
	g := newGroup(t, 4)
	w := g.watch("k")
	link := newSlowLink(g, w, (1<<20)/(8*second))
	g.slot(put("k", 1<<20))
	link.drain()
	for _, r := range g.replicas {
		r.tamper = nil
	}
	g.wait(calmTicks)
	liar := g.replicas[w.roles.sender()]
	liar.tamper = silence
	g.slot(put("k", 1))
	for range second {
		w.Arriving(liar.seat, g.now)
		g.wait(1)
	}
	w.check(g.revision())
}
