package queue

import (
	"cmp"
	"os"
	"testing"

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
		Runs:      cmp.Or(map[string]int{"full": 16, "long": 64}[os.Getenv("TIER")], 4), // seeds
	})
}
