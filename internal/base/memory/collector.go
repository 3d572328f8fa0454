package memory

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// A node's large structures have no pointers, so a collection costs about the same however large the heap is.
// A fixed percentage therefore suits only large heaps: with 30 MiB in use, a busy node would collect after every
// 15 MiB, and spend a tenth of its time on that. So after each collection the node sets the percentage anew. The heap may
// grow by half, or by what the node has lately allocated in collectionPeriod if that is more, within a small part of the budget.
// A quiet node, and one with a large heap, thus keep the lowest percentage.
const (
	leastGrowthPercent = 50
	collectionPeriod   = 2 * time.Second
)

// garbage bounds the growth of a small heap between two collections.
func (b Budget) garbage() int64 { return min(int64(b)/32, 48<<20) }

// growthPercent returns GOGC for a live heap, after so many bytes were allocated in some time.
func (b Budget) growthPercent(live, allocated uint64, elapsed time.Duration) int {
	wanted := float64(allocated) * collectionPeriod.Seconds() / max(elapsed, time.Millisecond).Seconds()
	return max(leastGrowthPercent, int(100*min(wanted, float64(b.garbage()))/float64(max(live, 1<<20))))
}

// PaceCollector sets the process's GOGC from now on, as suits a node with this budget. Call it at most once.
func (b Budget) PaceCollector() {
	p := &collectorPace{budget: b, set: debug.SetGCPercent}
	p.collected()
}

type collectorPace struct {
	budget Budget
	set    func(percent int) int

	percent   int
	at        time.Time // of the last collection
	allocated uint64    // until then
}

// collected sets the percentage, and has itself called after the next collection.
func (p *collectorPace) collected() {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	metrics.Read(samples)
	allocated, now := samples[0].Value.Uint64(), time.Now()
	live := samples[1].Value.Uint64() + samples[2].Value.Uint64() // the percentage applies to stacks too
	percent := p.budget.growthPercent(live, allocated-p.allocated, now.Sub(p.at))
	p.at, p.allocated = now, allocated
	if percent != p.percent { // setting it stops the world
		p.percent = percent
		p.set(percent)
	}
	runtime.AddCleanup(new(*byte), (*collectorPace).collected, p)
}
