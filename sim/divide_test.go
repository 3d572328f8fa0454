package sim

import (
	"encoding/json"
	"runtime"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// TestDivisions makes every run of four replicas and a twin of the first primary
// in which the group stands divided in two ways, one after the other, or in
// SIM_PERIODS ways [I1 to I10].
func TestDivisions(t *testing.T) {
	testenv.LongTier(t)
	const ways = 16 // to put four nodes on the side of the fifth, or not
	periods, runs := env("SIM_PERIODS", 2), 1
	for range periods {
		runs *= ways
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	next, changed, failed, messages := 0, 0, 0, 0
	for range min(2, runtime.NumCPU()) {
		wg.Go(func() {
			for {
				mu.Lock()
				mine := next
				next++
				mu.Unlock()
				if mine >= runs {
					return
				}
				s := Script{Format: ScriptFormat, Seed: uint64(env("SIM_SEED", 1)), Shows: "a division",
					Options: Options{N: 4, Tier: "model", Byzantine: "twins", Primary: true, Calm: true}}
				for left := mine; len(s.Periods) < periods; left /= ways {
					s.Periods = append(s.Periods, left%ways<<1)
				}
				r := s.Run()
				mu.Lock()
				messages += r.Delivered
				if r.ViewChanges > 0 {
					changed++
				}
				if r.Violation != "" {
					if failed++; failed < 10 {
						text, _ := json.Marshal(s)
						t.Errorf("%s\n\tkeep it in sim/testdata: %s", r.Violation, text)
					}
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if changed < runs/4 {
		t.Errorf("only %d of %d runs changed the view", changed, runs)
	}
	t.Logf("%d runs, %d with a view change, %d messages, %d violations", runs, changed, messages, failed)
}
