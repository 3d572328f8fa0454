package sim

import (
	"runtime"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// The rows, trees and logs of all four replicas are damaged again and again, also beside a liar. No
// write is lost [I5], no replica diverges [I4], and the group serves again [I9]. `make corruption` runs 2,000 seeds.
func TestDamagedStores(t *testing.T) {
	testenv.Slow(t)
	liars := []string{"none", "mute", "corrupt", kindUnscripted}
	first, each := env("SIM_SEED", 1), (env("SIM_RUNS", 12)+len(liars)-1)/len(liars)
	reached := map[string]int{}
	for i, liar := range liars {
		o := Options{N: 4, Tier: "model", Byzantine: liar, Messages: 4000,
			Faults: []string{damagedStores, damagedStores, corruptLogs, "kill", "log cut", "log cut", "broken link", "broken link", "old messages again", "client restarts"}}
		if liar == "none" {
			o.Faults = append(o.Faults, "new member", "clean stop")
		}
		s := campaign(uint64(first+i*each), each, env("SIM_WORKERS", min(2, runtime.NumCPU())), o)
		for _, r := range s.first {
			t.Errorf("seed %d with %s: %s", r.Seed, liar, r.Violation)
		}
		for mark, runs := range s.marks {
			reached[mark] += runs
		}
	}
	for _, mark := range []string{"fault: " + damagedStores, "damaged store: nodes and rows repaired", "damaged store: replaced by a transfer"} {
		t.Logf("%5d runs: %s", reached[mark], mark)
		if reached[mark] == 0 {
			t.Errorf("no run shows %q", mark)
		}
	}
}
