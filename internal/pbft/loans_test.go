package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// newLending returns a replica to which one key has sent more requests than the whole pool holds.
func newLending(t *testing.T, id int) (*besieged, *Replica) {
	g := newCrowded(t)
	for range g.all[id].p.PendingCount {
		g.queue(g.next("k", 0), id)
	}
	return g, g.all[id]
}

func TestOneKeyMayBorrowHalfOfThePool(t *testing.T) {
	g, r := newLending(t, 1)
	if got := len(r.pool.byKey); got != r.p.PendingCount/2 {
		t.Errorf("one key has %d pending requests, want %d", got, r.p.PendingCount/2)
	}
	g.key = hashSigner{2}
	for range 2 * r.p.ClientCount {
		g.queue(g.next("k", 0), 1)
	}
	if got := r.pool.quota.each[g.key.Public()].count; got != r.p.ClientCount {
		t.Errorf("the next key has %d pending requests, want its quota of %d", got, r.p.ClientCount)
	}
}

func TestRationingRecallsLoans(t *testing.T) {
	g, r := newLending(t, 0)
	last := r.pool.order[len(r.pool.order)-1].request
	for _, e := range r.pool.order {
		e.by.Add(3)
	}
	r.eff = &Effects{}
	r.CostLimitReached(r.exec.ordered)
	if r.reviewLoans(); len(r.pool.byKey) != 2*r.p.ClientCount {
		t.Errorf("%d requests stay, want the key's quota and one that a backup has handed over", len(r.pool.byKey))
	}
	if g.queue(g.next("k", 0), 0); len(r.pool.byKey) != 2*r.p.ClientCount {
		t.Error("the pool lends a place during rationing")
	}
	r.eff = &Effects{}
	r.onHave(1, &message.Have{Overdue: true, Requests: []message.Holding{{Digest: last.Frame().Digest(), Client: last.Client}}})
	if !r.Holds(last) {
		t.Error("I9: the primary ignores a recalled request that a backup is timing")
	}
}

func TestOtherKeysGetBorrowedPlacesBack(t *testing.T) {
	g, r := newLending(t, 1)
	borrower := g.key.Public()
	for key := range byte(12) {
		g.key = hashSigner{2, key}
		g.fill(r.p.ClientCount, 1)
	}
	if got := r.pool.quota.each[borrower].count; got != r.p.ClientCount || len(r.pool.byKey) != 13*r.p.ClientCount {
		t.Errorf("the borrower has %d of %d pending requests, want an equal part", got, len(r.pool.byKey))
	}
}
