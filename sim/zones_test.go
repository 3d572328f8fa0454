package sim

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/quorum"
)

// The clients finish their work while exactly a quorum is correct and present [I9].
func TestLostZones(t *testing.T) {
	left := []absence{zoneStopped, zoneDiskless, zoneSilent}
	for seed := uint64(1); len(left) > 0; seed++ {
		w := newWorld(seed, Options{N: 6, Tier: "model", Messages: 1000, Clients: 2})
		z := w.plan.zone
		if !slices.Contains(left, z.how) {
			continue
		}
		left = slices.DeleteFunc(left, func(how absence) bool { return how == z.how })
		r := w.run()
		must(t, r)
		if faulty := z.victims.Len() + r.Byzantine; faulty != quorum.Size(6).Outages() {
			t.Errorf("seed %d has %d faulty replicas", seed, faulty)
		}
		if !slices.Contains(r.Marks, string(z.how)) || slices.Contains(r.Marks, "zone returned") == (z.how == zoneDiskless) {
			t.Errorf("seed %d, %s: it has the marks %q", seed, z.how, r.Marks)
		}
	}
}
