package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestReplayNeedsTheClaimsOfTwoReplicas(t *testing.T) {
	for claimants := 1; claimants <= 2; claimants++ {
		r := laggard(t, 10, func(_ message.Ticks, r *Replica, say func(int, message.Seq, int)) {
			for from := range claimants {
				say(from, r.exec.ordered, 1)
			}
		})
		if replayed := r.exec.ordered > 0; replayed != (claimants == 2) {
			t.Errorf("I1: on the word of %d replicas, %d slots were executed", claimants, r.exec.ordered)
		}
	}
}

// With a zone down, only q−1 peers can say that they no longer keep the slots [I9].
func TestReplayIsGivenUpDuringAnOutage(t *testing.T) {
	p := message.Defaults()
	for n, needed := range map[quorum.Size]int{4: 2, 6: 3, 7: 4, 9: 5} {
		c := newCatchUp(&p, n, 0, 1)
		for from := 1; from <= needed; from++ {
			c.observe(from, &message.Status{Executed: farBehind, Base: farBehind})
			c.giveUpReplay(1, 0, 0, farBehind)
			if gaveUp := c.giveUpReplay(1+claimWait*p.StatusMin, 0, 0, farBehind); gaveUp != (from == needed) {
				t.Errorf("I9: after %d answers in a group of %d, it fetches the state: %t", from, n, gaveUp)
			}
		}
	}
}

// A state transfer is expensive, and the last peer's claim may only be crossing an ocean.
func TestDistantClaimsAreAwaited(t *testing.T) {
	const roundTrip = 30
	p := message.Defaults()
	c := newCatchUp(&p, 4, 0, 1)
	c.observe(1, &message.Status{Executed: farBehind, Base: farBehind})
	c.observe(2, &message.Status{Executed: farBehind, Claims: []wire.Digest{{1}}})
	now := message.Ticks(1)
	for now < 1000 && !c.giveUpReplay(now, roundTrip, 0, farBehind) {
		now++
	}
	if waited := now - 1; waited <= roundTrip || waited > 2*roundTrip {
		t.Errorf("the last claim was awaited for %d ticks", waited)
	}
}
