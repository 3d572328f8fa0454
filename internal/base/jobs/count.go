package jobs

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"strings"
	"sync"

	"github.com/tagma-db/tagma/internal/base/memory"
)

const (
	// BaseBytes is the memory that a command needs beside its jobs.
	BaseBytes = 128 << 20
	// JobBytes is the memory of one job: a store's caches and memtables, what is in flight, and their garbage.
	JobBytes = 256 << 20

	// Max is the highest number that an operator may choose.
	Max = 1024

	// Few is the number of jobs on a host with fewer cores. A transfer mostly waits for the network.
	Few = 4
)

type countKey struct{}

// With returns a context in which count jobs run at once, whatever the host has. count is from 1 to Max.
func With(ctx context.Context, count int) context.Context {
	return context.WithValue(ctx, countKey{}, count)
}

// Chosen reports whether ctx comes from With.
func Chosen(ctx context.Context) bool { return ctx.Value(countKey{}) != nil }

// Count returns the number of With, or else the one that suits this host.
func Count(ctx context.Context) int {
	if count, chosen := ctx.Value(countKey{}).(int); chosen {
		return count
	}
	return ForHost(runtime.GOMAXPROCS(0), hostMemory())
}

// ForHost returns the number of jobs for some cores and bytes of free memory. It leaves a quarter of those to the page cache.
func ForHost(cores int, free int64) int {
	fitting := (free/4*3 - BaseBytes) / JobBytes
	return int(max(1, min(int64(max(cores, Few)), fitting, Max)))
}

// HostBytes returns the least free memory with which ForHost allows count jobs.
func HostBytes(count int) int64 { return (BaseBytes + int64(count)*JobBytes + 2) / 3 * 4 }

// hostMemory is read once, or the memory of one step would count against the next.
var hostMemory = sync.OnceValue(func() int64 { return min(memory.Limit(), available(os.DirFS("/"))) })

// available returns the memory that Linux can provide without swapping. Other systems get enough for Few jobs.
func available(root fs.FS) int64 {
	text, _ := fs.ReadFile(root, "proc/meminfo") // absent outside Linux
	for line := range strings.Lines(string(text)) {
		var kib int64
		if _, err := fmt.Sscanf(line, "MemAvailable: %d kB", &kib); err == nil {
			return kib << 10
		}
	}
	return HostBytes(Few)
}
