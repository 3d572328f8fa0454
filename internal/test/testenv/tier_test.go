package testenv

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// skipRecorder notes a skip instead of ending the test.
type skipRecorder struct {
	testing.TB
	skipped bool
}

func (r *skipRecorder) Skip(...any) { r.skipped = true }

func TestTierSelectsTestsAndSeeds(t *testing.T) {
	fullRuns := uint64(40)
	if testing.Short() {
		fullRuns = 10
	}
	for name, want := range map[string]struct {
		skipped bool
		runs    uint64
	}{"": {true, 10}, "quick": {true, 10}, "full": {false, fullRuns}, "long": {false, 160}} {
		t.Setenv("TIER", name)
		r := &skipRecorder{TB: t}
		FullTier(r)
		if r.skipped != want.skipped || Runs(160) != want.runs {
			t.Errorf("TIER=%s: skipped is %v with %d runs, want %+v", name, r.skipped, Runs(160), want)
		}
	}
}

func TestLongTierSkipsInTheOtherTiers(t *testing.T) {
	for name, want := range map[string]bool{"": true, "quick": true, "full": true, "long": false} {
		t.Setenv("TIER", name)
		r := &skipRecorder{TB: t}
		LongTier(r)
		if r.skipped != want {
			t.Errorf("TIER=%s: skipped is %v, want %v", name, r.skipped, want)
		}
	}
}

func TestUnknownTierFails(t *testing.T) {
	t.Setenv("TIER", "ful")
	out, err := exec.Command(os.Args[0], "-test.run=^$").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "quick, full or long") {
		t.Errorf("got %v: %s", err, out)
	}
}

func TestSlowSkipsOnlyInThePlainQuickTier(t *testing.T) {
	for _, c := range []struct {
		tier, slow string
		skipped    bool
	}{{"quick", "", true}, {"quick", "1", false}, {"full", "", false}} {
		t.Setenv("TIER", c.tier)
		t.Setenv("SLOW", c.slow)
		r := &skipRecorder{TB: t}
		Slow(r)
		if r.skipped != c.skipped {
			t.Errorf("skipped is %v, want %+v", r.skipped, c)
		}
	}
}
