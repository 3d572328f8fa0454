package sim

import (
	"encoding/json"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// workloads are what a group does while its power fails: with these faults, the
// first run counts that shows all of this.
var workloads = []struct{ faults, shows []string }{
	{nil, nil}, // orders, checkpoints, falls silent
	{[]string{"kill"}, []string{"left: request timed out"}},
	{[]string{"clean stop"}, []string{"left: primary abdicated", "went back"}},
	{[]string{"log cut", "power loss"}, []string{"cut", "went back"}},
	{[]string{"new member"}, []string{"newcomer", "installed"}},
}

// outages are the scripts of one round: a workload, one replica, every stride-th of
// its points, and there each kind of loss. Every third takes the power from all.
func outages(t *testing.T, round, stride int) (out []Script) {
	load := workloads[round%len(workloads)]
	s := Script{Format: ScriptFormat, Shows: "outage", Options: Options{N: 4, Tier: "disk", Byzantine: "none",
		Messages: 500, Clients: 2, Calm: load.faults == nil, Faults: load.faults, Outage: &Outage{Replica: round % 4}}}
	var r Result
	for try := range 1000 {
		s.Seed = uint64(round*1000 + try)
		r = s.Run()
		must(t, r)
		if !slices.ContainsFunc(load.shows, func(mark string) bool { return !slices.Contains(r.Marks, mark) }) {
			break
		}
		if try == 999 {
			t.Fatalf("no run with %q shows %q", load.faults, load.shows)
		}
	}
	for point := 1 + round%stride; point <= r.Points; point += stride {
		for loss := storage.LossNone; loss <= storage.LossTorn; loss++ {
			s.Outage = &Outage{Replica: s.Outage.Replica, Point: point, Loss: loss, All: (point/stride+int(loss))%3 == 0}
			out = append(out, s)
		}
	}
	return out
}

// TestOutages takes the power from a replica, or from all, before the things that
// it writes and sends: nothing acknowledged is lost, and no rule is broken [I5]
// [I6] [D1] [D2] [D3] [D4]. SIM_POINTS makes so many points of all there are.
func TestOutages(t *testing.T) {
	testenv.FullTier(t)
	points, round, stride := env("SIM_POINTS", 0), env("SIM_ROUND", 1), 1
	rounds := len(workloads)
	if points > 0 {
		rounds = 1
	} else {
		stride = 25
		if testing.Short() {
			stride = 60
		}
	}
	made, struck, failed := 0, 0, 0
	first := round
	for ; made < points || round < first+rounds; round++ {
		list := outages(t, round, stride)
		var mu sync.Mutex
		var wg sync.WaitGroup
		next := 0
		for range min(2, runtime.NumCPU()) {
			wg.Go(func() {
				for {
					mu.Lock()
					mine := next
					next++
					mu.Unlock()
					if mine >= len(list) {
						return
					}
					r := list[mine].Run()
					mu.Lock()
					made++
					if slices.Contains(r.Marks, "outage") {
						struck++
					}
					if r.Violation != "" {
						if failed++; failed < 10 {
							text, _ := json.Marshal(list[mine])
							t.Errorf("%s\n\tkeep it in sim/testdata: %s", r.Violation, text)
						}
					}
					mu.Unlock()
				}
			})
		}
		wg.Wait()
	}
	if struck < made*9/10 {
		t.Errorf("power failed in %d of %d runs", struck, made)
	}
	t.Logf("outages: rounds %d to %d, %d points, %d violations", first, round-1, struck, failed)
}
