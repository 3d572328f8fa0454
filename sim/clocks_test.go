package sim

import (
	"runtime"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// The clocks stay up to a minute apart after the healing. All requests complete [I9], and the group falls silent [I10].
func TestWrongClocks(t *testing.T) {
	o := Options{Protocol: protocol.Newest, Tier: "model", Messages: 3000, Faults: []string{wrongClocks, wrongClocks, "kill", "all crash", "broken link", "pause"}}
	s := campaign(uint64(env("SIM_SEED", 1)), env("SIM_RUNS", 6), env("SIM_WORKERS", min(2, runtime.NumCPU())), o)
	for _, r := range s.first {
		t.Errorf("seed %d: %s", r.Seed, r.Violation)
	}
	if s.marks["ignored: time too far from this clock"] == 0 {
		t.Error("no clock was wrong enough for a replica to withhold its vote")
	}
}
