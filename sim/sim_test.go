package sim

import (
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// must fails the test with the command that shows the run again.
func must(t *testing.T, r Result) {
	t.Helper()
	if r.Violation != "" {
		t.Errorf("%s\n\tagain: tagma sim --seed %d --runs 1", r.Violation, r.Seed)
	}
}

func TestHappyPath(t *testing.T) {
	for n := 4; n <= 7; n++ {
		r := Run(uint64(n), Options{N: n, Calm: true, Byzantine: "none", Messages: 3000})
		must(t, r)
		if r.ViewChanges > 0 || r.Operations < 20 {
			t.Errorf("n = %d: %d view changes, %d operations without any fault", n, r.ViewChanges, r.Operations)
		}
	}
}

// Each adversary, alone, as the first primary and as a backup [I1 to I9].
func TestAdversaries(t *testing.T) {
	testenv.FullTier(t)
	shows := map[string]string{"mute": "left: request timed out", "lie": "client accuses", "equivocate": "evidence: equivocation"}
	for _, kind := range Kinds() {
		t.Run(kind, func(t *testing.T) {
			var marks []string
			for seed := uint64(1); seed <= 6; seed++ {
				r := Run(seed, Options{Byzantine: kind, Primary: seed%2 == 0, Calm: true, Messages: 4000})
				must(t, r)
				marks = append(marks, r.Marks...)
			}
			if want := shows[kind]; want != "" && !slices.Contains(marks, want) {
				t.Errorf("no run shows %q", want)
			}
		})
	}
}

// TestLiarsAreOnRecord: without any other fault, whoever signs two stories, or a
// false root, is recorded with proof [I6].
func TestLiarsAreOnRecord(t *testing.T) {
	testenv.FullTier(t)
	for kind, shows := range map[string]string{"equivocate": "two stories, on record", "lie": "evidence: checkpoint differs from the stable one"} {
		for seed := uint64(1); seed <= 8; seed++ {
			r := Run(seed, Options{Byzantine: kind, Primary: seed%2 == 0, Calm: true, Messages: 3000})
			must(t, r)
			if !slices.Contains(r.Marks, shows) {
				t.Errorf("I6: seed %d: not marked %q: %v", seed, shows, r.Marks)
			}
		}
	}
}

func TestUnknownBehaviour(t *testing.T) {
	if _, err := Behaviour("polite", nil, 0, nil, nil, nil); err == nil || !strings.Contains(err.Error(), "polite") {
		t.Errorf("error %v does not name the behaviour", err)
	}
	for _, name := range Behaviours() {
		if _, err := Behaviour(name, nil, 0, nil, nil, nil); err != nil {
			t.Error(err)
		}
	}
}

// Power losses of one and of all: nothing acknowledged is lost [I5] [I6].
func TestCrashes(t *testing.T) {
	testenv.FullTier(t)
	crashes, runs := 0, max(10, int(testenv.Runs(40)))
	for seed := range runs {
		r := Run(uint64(seed)+1, Options{Crash: true})
		must(t, r)
		crashes += r.Crashes
	}
	if crashes < 5*runs {
		t.Errorf("only %d crashes in %d runs", crashes, runs)
	}
}

// A disk that lies is noticed at a start, or by what others remember; a sync that
// fails ends the process, and nothing else [I5] [I6].
func TestDisks(t *testing.T) {
	testenv.FullTier(t)
	runs := 80
	if testing.Short() {
		runs = 4
	}
	s := campaign(5001, runs, min(2, runtime.NumCPU()), Options{Byzantine: "decay", Messages: 5000})
	s.report(t)
	if testing.Short() {
		return
	}
	for _, mark := range []string{"sync failed", "halted: amnesia", "refused to start: corrupt log", "refused to start: no log"} {
		if s.marks[mark] == 0 {
			t.Errorf("nothing was ever marked %q", mark)
		}
	}
}

// The same seed is the same run, also on one processor and from its choices.
func TestDeterminism(t *testing.T) {
	for seed := uint64(1); seed <= testenv.Runs(6); seed++ {
		first := Run(seed, Options{Messages: 3000, Record: true})
		must(t, first)
		before := runtime.GOMAXPROCS(1)
		second := Run(seed, Options{Messages: 3000})
		runtime.GOMAXPROCS(before)
		third := Run(seed, Options{Messages: 3000, Choices: first.Choices})
		for _, r := range []Result{second, third} {
			if r.Trace != first.Trace || r.Delivered != first.Delivered {
				t.Errorf("seed %d: %d messages and trace %x, then %d and %x", seed, first.Delivered, first.Trace[:4], r.Delivered, r.Trace[:4])
			}
		}
	}
}

// So are runs on Pebble, whose goroutines have no say [a tenth of the seeds].
func TestDeterminismOfMany(t *testing.T) {
	testenv.Slow(t)
	o := Options{Messages: 2000}
	for seed := uint64(201); seed <= 200+testenv.Runs(25); seed++ {
		if a, b := Run(seed, o), Run(seed, o); a.Trace != b.Trace {
			t.Errorf("seed %d: two runs differ", seed)
		}
	}
}

// TestSeeds makes the runs of fixed seeds, however long they take here.
func TestSeeds(t *testing.T) {
	testenv.FullTier(t)
	runs := int(testenv.Runs(200))
	s := campaign(100_001, runs, min(2, runtime.NumCPU()), Options{})
	s.report(t)
	if testing.Short() {
		return
	}
	for _, mark := range []string{"cut", "fault: all crash", "fault: one link cut", "replayed", "twins", "mutate", "left: request timed out", "left: primary restarted", "outcome: unknown", "unordered read", "tentative result accepted"} {
		if s.marks[mark] == 0 {
			t.Errorf("nothing was ever marked %q", mark)
		}
	}
}

// A member that was replaced starts again, and its log repeats all of its epoch: it
// holds more checkpoints than a member may [I7].
func TestReplacedMemberStartsAgain(t *testing.T) {
	testenv.FullTier(t)
	for seed := range uint64(20) {
		var w *World
		down, again := map[*node]bool{}, false
		w = newWorld(seed, Options{N: 4, Tier: "model", Byzantine: "none", Faults: []string{"new member", "kill", "all crash"}, Log: func(string) {
			if w == nil {
				return
			}
			for _, n := range w.nodes {
				again = again || n.replaced && n.up && down[n]
				down[n] = n.replaced && (down[n] || !n.up)
			}
		}})
		if must(t, w.run()); again {
			return
		}
	}
	t.Error("no replaced member has started again")
}
