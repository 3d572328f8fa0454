package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
)

func TestSearchForIdleSessionsIsChargedToTheirKey(t *testing.T) {
	b, charged := newBudgeted(t), map[auth.PublicKey]int{}
	for range budgetedRecords {
		b.ask(b.first(0, "x"))
	}
	b.onReport = func(r *Report) {
		for _, e := range r.Evictions {
			charged[e.Client] += e.Cost
		}
	}
	b.wall += 2 * idleMillis
	if b.ask(b.first(0, "x")); charged[b.client.Public()] == 0 {
		t.Error("the search was free")
	}
}
