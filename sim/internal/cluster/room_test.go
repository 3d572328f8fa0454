package cluster

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestChangesWaitForRoom(t *testing.T) {
	testenv.FullTier(t)
	for seed := range uint64(8) {
		run(t, "room", seed, nil)
	}
}

// The planner of protocol 7 does not size its copies, which shows that the scenario can fail.
func TestUnsizedCopiesFillDisks(t *testing.T) {
	testenv.FullTier(t)
	for seed := range uint64(20) {
		r := play(func(w *world) { w.cramp(protocol.SizedCopies.Since() - 1).changeAtRandom() }, seed, nil)
		if strings.Contains(r.Violation, "copies have filled") {
			t.Logf("seed %d violates %s", seed, r.Violation)
			return
		}
	}
	t.Error("no seed fills a disk")
}
