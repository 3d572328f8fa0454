package exec

import (
	"math/rand/v2"
	"testing"
)

func TestSessionFloorOnlyGrows(t *testing.T) {
	const times, step = 200, minGap / 2
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		var f sessionFloor
		var over [times]bool
		for range 60 {
			opened := random.Int64N(times)
			over[opened] = true
			f.cover(opened*step, random.Int64N(times)*step, true)
			for time, was := range over {
				if over[time] = f.covers(int64(time) * step); was && !over[time] || len(f.gaps) > maxGaps {
					t.Fatalf("seed %d: time %d is open again, or there are too many gaps: %+v", seed, time, f)
				}
			}
		}
	}
}
