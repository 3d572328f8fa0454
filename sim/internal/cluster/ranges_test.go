package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

func rangeCoverage() []string {
	all := []string{"ranges", "ranges ordered", "later pages", "read-only transactions", "answers of workers", "answers from a past revision",
		"ranges after a tentative result", "ranges of committed locks", "lagging replicas", "groups of seven", "state installed",
		"pages with row digests", "witnesses by row digests", "keyspaces moved", "restore finished", "partitions", "full disks", "silent endings"}
	for _, c := range allClaims {
		all = append(all, string(c))
	}
	return all
}

// TestRanges runs one seed for each thing that can happen to a keyspace with readers.
func TestRanges(t *testing.T) {
	for seed := range uint64(len(rangeSteps)) {
		if r := run(t, "ranges", seed, nil); r.Violation == "" && r.Coverage["ranges"] == r.Coverage["ranges ordered"] {
			t.Errorf("in seed %d, every range was ordered", seed)
		}
	}
}

// TestFarClaimsGetFewRangesOrdered requires that the scenario, which checks the share itself, is a hard one.
func TestFarClaimsGetFewRangesOrdered(t *testing.T) {
	testenv.Slow(t)
	c := run(t, "far-claims", 2, nil).Coverage
	t.Logf("%d of %d ranges were ordered beside %d slots; %d answers came from workers, and %d from a past revision",
		c["ranges ordered"], c["ranges"], c["slots"], c["answers of workers"], c["answers from a past revision"])
	for what, least := range map[string]int{"ranges": 1000, string(farClaim): 1000, "answers of workers": 100, "answers from a past revision": 100} {
		if c[what] < least {
			t.Errorf("the run had %d %s, want at least %d", c[what], what, least)
		}
	}
}

func TestForgedValuesInPagesAreRefused(t *testing.T) {
	c := run(t, "forged-values", 1, nil).Coverage
	if c[string(valueClaim)] == 0 || c["witnesses by row digests"] == 0 || c["ranges ordered"] > 0 {
		t.Errorf("%d forged values, %d witnesses by row digests, and %d ordered ranges", c[string(valueClaim)], c["witnesses by row digests"], c["ranges ordered"])
	}
}
