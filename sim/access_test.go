package sim

import (
	"slices"
	"testing"
)

// In these runs a confined key registers a watch while a replica installs a state, and so has no policy.
func TestWatchIsJudgedByTheInstalledPolicy(t *testing.T) {
	for _, seed := range []uint64{1323, 1417} {
		r := Run(seed, Options{})
		if must(t, r); !slices.Contains(r.Marks, "installed") {
			t.Errorf("seed %d no longer installs a state", seed)
		}
	}
}
