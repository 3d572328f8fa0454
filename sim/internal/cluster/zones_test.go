package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// Each kind of work completes with n−q faulty members [I9].
func TestZones(t *testing.T) {
	for i, work := range zoneWorks {
		t.Run(work.name, func(t *testing.T) {
			if i > 1 {
				testenv.FullTier(t)
			}
			if seed := uint64(scriptedSeeds*len(zoneWorks) + i); run(t, "zones", seed, nil).Coverage["outages during "+work.name] == 0 {
				t.Error("the work did not meet an outage")
			}
		})
	}
}
