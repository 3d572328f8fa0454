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
	b.OnWork(func(client auth.PublicKey, units int) { charged[client] += units })
	b.wall += 2 * idleMillis
	if b.ask(b.first(0, "x")); charged[b.client.Public()] == 0 {
		t.Error("the search was free")
	}
}
