package sim

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// A client that keeps giving each replica other requests makes none of them leave the primary [I9].
func TestScatteredRequestsChangeNoView(t *testing.T) {
	testenv.Slow(t)
	for seed := range testenv.Runs(32) {
		w := newWorld(seed+1, Options{Hostile: true, N: 4, Tier: "model", Calm: true, Clients: 1, Messages: 1 << 30, Horizon: 4000})
		w.plan.lag = min(w.plan.lag, 5000) // slower checkpoints stall a short log at this rate, also if all get each request
		for at := micros(0); at < 4*second; at += 25 * millisecond {
			w.call(at, func() { w.hostile.scatter(w.hostile.c) })
		}
		r := w.run()
		must(t, r)
		if at := slices.IndexFunc(r.Marks, func(mark string) bool { return strings.HasPrefix(mark, "left: ") }); at >= 0 {
			t.Errorf("I9: seed %d: a replica %s", r.Seed, r.Marks[at])
		}
	}
}
