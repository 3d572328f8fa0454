package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestUnscriptedLiarReachesEveryLayer(t *testing.T) {
	missing := map[string]bool{}
	for _, what := range campaigns["only-lies"].others {
		missing[what] = true
	}
	for seed := uint64(1); len(missing) > 0 && seed <= 20 && !t.Failed(); seed++ {
		for what := range run(t, "only-lies", seed, nil).Coverage {
			delete(missing, what)
		}
	}
	if len(missing) > 0 {
		t.Errorf("no run covered %v", missing)
	}
}

func TestUnscriptedLiesFollowFromTheSeed(t *testing.T) {
	testenv.FullTier(t)
	if first, again := run(t, "only-lies", 1, nil), run(t, "only-lies", 1, nil); first.Trace != again.Trace {
		t.Error("two runs of one seed differ")
	}
}
