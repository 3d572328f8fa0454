package sim

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// All four replicas repeatedly lose power and have their logs damaged, beside a liar. No correct
// replica loses a write [I5], contradicts a vote [I6] or stops serving [I9]. `make corruption` runs 2,000 seeds.
func TestCorruptLogs(t *testing.T) {
	testenv.Slow(t)
	liars := []string{"equivocate", "lie", "twins", kindUnscripted, "decay"}
	first, each := env("SIM_SEED", 1), (env("SIM_RUNS", 10)+len(liars)-1)/len(liars)
	reached := map[string]int{}
	for i, liar := range liars {
		s := campaign(uint64(first+i*each), each, env("SIM_WORKERS", min(2, runtime.NumCPU())), corruptLogsBeside(liar))
		for _, r := range s.first {
			t.Errorf("seed %d with %s: %s", r.Seed, liar, r.Violation)
		}
		t.Logf("%s: %d runs with %d operations and %d violations", liar, s.runs, s.operations, s.failed)
		for mark, runs := range s.marks {
			reached[mark] += runs
		}
	}
	want := []string{"repaired: records", "repaired: parity", "repaired: manifest", "repaired: records at every replica", "repaired: a page at every replica", "power loss during a repair"}
	if each >= 40 {
		want = append(want, "refused to start: corrupt log", "tentative result accepted", "cut")
		for kind := recVote; kind <= recMark; kind++ {
			want = append(want, fmt.Sprint("repaired: a record of kind ", kind))
		}
	}
	for _, mark := range want {
		t.Logf("%5d runs: %s", reached[mark], mark)
		if reached[mark] == 0 {
			t.Errorf("no run shows %q", mark)
		}
	}
}

func corruptLogsBeside(liar string) Options {
	return Options{N: 4, Tier: "model", Byzantine: liar, Messages: 4000,
		Faults: []string{corruptLogs, corruptLogs, "log cut", "broken link", "broken link", "old messages again", "client restarts", "failing sync", "ambush"}}
}

// A liar can sign a request for an altered copy of its key, which must therefore be no client's.
func TestAlteredKeyOfALiarIsNotAllowed(t *testing.T) {
	w := newWorld(1, corruptLogsBeside(kindUnscripted))
	w.begin()
	key := w.improvisers[0].n.key()
	if key[len(key)-1]++; w.allowed(key) {
		t.Error("the altered key is allowed")
	}
}
