package sim

import (
	"cmp"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// What one replica of a group with slow stores does. Consecutive seeds have the same stores and load.
const (
	allCorrect = iota
	slowBackup
	lyingBackup
	slowPrimary
	censoringPrimary
	pacingCases
)

const (
	pacedMillis  = 20_000
	settledAfter = 8 * second // the first checkpoints of a sudden load are too large
)

// runPaced offers a group several times the writes that its stores can take. It returns the world and their rate.
func runPaced(seed uint64) (w *World, rate int) {
	random := rand.New(rand.NewPCG(seed/pacingCases, 1))
	rate = 100_000 + random.IntN(100_000)
	s := &slowStores{rates: slices.Repeat([]int{rate}, 4), syncing: 20_000 + random.IntN(20_000)}
	l := &load{mbit: 100, valueBytes: 5000 + random.IntN(5000), callers: 4, timeout: 1000, stores: s}
	o := Options{N: 4, Tier: "model", Calm: true, Byzantine: "none", Clients: 2, Messages: 1 << 30, Horizon: pacedMillis, load: l}
	other := 1 + random.IntN(3)
	switch seed % pacingCases {
	case slowBackup:
		s.rates[other] /= 4
	case lyingBackup:
		s.rates[other] *= 1000 // so it vouches for everything
		s.adjust = func(p *plan) { p.kindOf[other] = []string{"lie", "mute", "delay"}[random.IntN(3)] }
	case slowPrimary:
		s.rates[0] /= 4
	case censoringPrimary:
		s.censored = func(node, client int) bool { return node == 0 && client == other%2 && w.now > settledAfter }
	}
	w = newWorld(seed/pacingCases, o)
	w.run()
	return w, rate
}

// latencies returns those of a client's calls, in ascending order.
func (w *World) latencies(client int) (list []micros) {
	for _, o := range w.check.history {
		if o.client == client {
			list = append(list, o.ended-o.begun)
		}
	}
	slices.Sort(list)
	return list
}

// checkPaced returns the rate of writes as a percentage of that of the stores.
func checkPaced(t *testing.T, seed uint64) (percent int) {
	w, rate := runPaced(seed)
	_, early := w.outcomes(settledAfter)
	_, all := w.outcomes(pacedMillis * millisecond)
	percent = (all - early) * 100 / (rate * int(pacedMillis*millisecond-settledAfter) / int(second))
	light, bulk := w.latencies(0), w.latencies(1)
	longest := max(slices.Max(light), slices.Max(bulk))
	left := func(why message.Reason) bool { return w.check.marks["left: "+why.String()] > 0 }
	fail := func(what string) {
		t.Errorf("SIM_SEED=%d SIM_RUNS=1: %s (%d%% of the stores' rate, median latencies of %d and %d ms, at most %d ms; %v)", seed, what,
			percent, light[len(light)/2]/millisecond, bulk[len(bulk)/2]/millisecond, longest/millisecond, w.check.names())
	}
	switch kind := seed % pacingCases; {
	case w.result.Violation != "":
		fail(w.result.Violation)
	case w.failedCalls() > 0 || longest > 3*second:
		fail("a call has failed or starved")
	case kind == censoringPrimary:
		if len(w.check.views) == 0 {
			fail("I9: a primary that holds a client back keeps its view")
		}
	case left(message.ReasonTimeout) || left(message.ReasonSlow):
		fail("I9: a correct primary was suspected")
	case kind != slowPrimary && len(w.check.views) > 0:
		fail("I9: the view has changed")
	case percent < 50 || percent > 130:
		fail("the writes do not follow the stores")
	}
	return percent
}

// TestSlowStores runs SIM_RUNS seeds from SIM_SEED on.
func TestSlowStores(t *testing.T) {
	testenv.FullTier(t)
	first, _ := strconv.ParseUint(os.Getenv("SIM_SEED"), 10, 64)
	runs, _ := strconv.ParseUint(os.Getenv("SIM_RUNS"), 10, 64)
	var sum, count [pacingCases]int
	for i := range cmp.Or(runs, testenv.Runs(8)*pacingCases) {
		seed := first + i
		sum[seed%pacingCases] += checkPaced(t, seed)
		count[seed%pacingCases]++
	}
	for kind := range sum {
		sum[kind] /= max(count[kind], 1)
	}
	t.Logf("mean rates in percent of the stores', by case: %v", sum)
	for _, kind := range []int{slowBackup, lyingBackup} {
		if count[kind] > 0 && sum[kind] < sum[allCorrect]*9/10 {
			t.Errorf("in case %d, one backup lowers the rate from %d%% to %d%%", kind, sum[allCorrect], sum[kind])
		}
	}
}

// A backup that is far slower than its group must not pile up slots that only its WAL holds.
func TestSlowBackupKeepsItsWALShort(t *testing.T) {
	testenv.FullTier(t)
	s := &slowStores{rates: []int{1 << 30, 1 << 30, 1 << 30, 2 << 20}, syncing: 5000, adjust: func(p *plan) {
		p.params, p.archive = message.Defaults(), 0
		p.params.IntervalSize, p.journal, p.room = 4<<20, 16<<20, 4<<20
	}}
	l := &load{mbit: 1000, valueBytes: 500_000, callers: 1, timeout: 1000, stores: s}
	w := newWorld(1, Options{N: 4, Tier: "model", Calm: true, Byzantine: "none", Clients: 2, Messages: 1 << 30, Horizon: 6000, load: l})
	var longest int64
	for at := second; at < 6*second; at += 100 * millisecond {
		w.call(at, func() { longest = max(longest, w.nodes[3].disk.log.Size()) })
	}
	w.run()
	t.Logf("the WAL had at most %d MiB, of %d MiB written", longest>>20, l.usefulBytes>>20)
	if w.result.Violation != "" || len(w.check.views) > 0 || longest > 40<<20 || l.usefulBytes < 80<<20 {
		t.Errorf("that is too much, or the group was held up: %d view changes; %s", len(w.check.views), w.result.Violation)
	}
}
