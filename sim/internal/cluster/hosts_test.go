package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// The seeds run until groups have spread, a host has lied, and a new host was both withheld and refused.
func TestHosts(t *testing.T) {
	testenv.FullTier(t)
	missing := map[string]bool{"crowded groups spread": true, "hosts that lie": true, "new hosts refused": true}
	for seed := uint64(0); len(missing) > 0 && !t.Failed(); seed++ {
		if seed == 40 {
			t.Fatalf("no run covered %v", missing)
		}
		for what := range run(t, "hosts", seed, nil).Coverage {
			delete(missing, what)
		}
	}
}
