package frontend

import (
	"context"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/tagma-db/tagma/internal/base/memory"
)

// DefaultHeapLimit is the Go runtime's soft memory limit in a gateway process, in bytes.
const DefaultHeapLimit = 512 << 20

// Connections and watches are live memory. Once that passes the soft limit, the runtime collects garbage without
// pause, and takes half of the CPU. So the limit rises with the goroutines that serve them.
const (
	plainGoroutines = 8192     // for which DefaultHeapLimit suffices
	goroutineBytes  = 24 << 10 // for each further one: its stack, its part of the heap, and as much garbage
)

// HeapLimit lowers DefaultHeapLimit for a small MaxMemory, so that garbage does not outweigh the budget.
// Like a node's budget, it leaves a quarter of the limit of the process's cgroup free.
func (o *Options) HeapLimit() int64 { return o.heapLimit(memory.Limit(), 0) }

// FollowLoad keeps the runtime's soft memory limit fit for the number of clients, until ctx ends.
func (o *Options) FollowLoad(ctx context.Context) {
	for cgroupLimit := memory.Limit(); ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
			debug.SetMemoryLimit(o.heapLimit(cgroupLimit, runtime.NumGoroutine()))
		}
	}
}

func (o *Options) heapLimit(cgroupLimit int64, goroutines int) int64 {
	const own = 96 << 20 // for the links to the cluster, the hashing of passwords and the runtime
	limit := min(DefaultHeapLimit+int64(max(goroutines-plainGoroutines, 0))*goroutineBytes, cgroupLimit/4*3)
	budget, err := memory.Parse(o.MaxMemory)
	if err != nil { // it is not given, or Open reports it
		budget = 8 * DefaultHeapLimit
	}
	return min(budget+own, limit)
}
