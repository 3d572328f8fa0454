package sim

import (
	"runtime"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// The clocks stay up to a minute apart after the healing. All requests complete [I9], and the group falls silent [I10].
func TestWrongClocks(t *testing.T) {
	testenv.Slow(t)
	o := Options{Tier: "model", Messages: 3000, Faults: []string{wrongClocks, wrongClocks, "kill", "all crash", "broken link", "pause"}}
	s := campaign(uint64(env("SIM_SEED", 1)), env("SIM_RUNS", 6), env("SIM_WORKERS", min(2, runtime.NumCPU())), o)
	for _, r := range s.first {
		t.Errorf("seed %d: %s", r.Seed, r.Violation)
	}
	if s.marks["ignored: time too far from this clock"] == 0 {
		t.Error("no clock was wrong enough for a replica to withhold its vote")
	}
}

// After the healing, a new primary may date its first batches before it has corrected its clock.
func TestViewMayEndUntilClocksAreCorrected(t *testing.T) {
	w := newWorld(1, Options{N: 4, Tier: "model", Byzantine: "none", Faults: []string{wrongClocks}})
	w.phase, w.now, w.timelyAt, w.clocksDue = healed, second, second, 2*second
	w.nodes[1].extendWrongClocks(pbft.Event{Kind: pbft.EventIgnored, Reason: message.ReasonTime, Peer: 0})
	if excuse := w.oversight.untimely(); excuse != excuseAftermath || w.timelyAt != w.now+aftermath {
		t.Errorf("the excuse is %q, until %d", excuse, w.timelyAt)
	}
}

func TestPausedHosts(t *testing.T) {
	o := Options{Tier: "model", Horizon: 3000, Faults: []string{pausedHosts, "kill", "broken link"}}
	s := campaign(1, 3, 1, o)
	if s.report(t); s.marks["fault: "+pausedHosts] == 0 {
		t.Error("no host was paused")
	}
}

// The liar stands outside the whole node, and not only outside its replica.
func TestSelectiveLiarReachesTheControlPlane(t *testing.T) {
	testenv.FullTier(t)
	missing := map[string]bool{}
	for _, kind := range []string{"commit", "reply", "*control.Clock", "answer to a link probe"} {
		for _, action := range []string{"drops", "delays", "changes"} {
			missing["a liar "+action+" "+kind] = true
		}
	}
	for seed := uint64(1); len(missing) > 0 && seed <= 100; seed++ {
		r := Run(seed, Options{Byzantine: kindSelective, Tier: "model", Messages: 1500, Faults: []string{wrongClocks}})
		must(t, r)
		for _, mark := range r.Marks {
			delete(missing, mark)
		}
	}
	if len(missing) > 0 {
		t.Errorf("no run covered %v", missing)
	}
}
