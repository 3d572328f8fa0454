package queue

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim"
)

// The nodes go from the first release to the second, and then to version 2, while replicas crash and lie.
func TestUpgradeUnderFaults(t *testing.T) {
	sim.CheckWith(t, sim.CheckOptions{
		Previous:  func() machine.Machine { return FirstRelease() },
		Machine:   func() machine.Machine { return New() },
		Operation: nextOperation,
		Invariant: consistent,
		Runs:      int(testenv.Runs(64)),
	})
}
