package memory

import (
	"cmp"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
)

// Budget is the memory that a node aims to stay within, in bytes. Caches and buffers get
// about half, and connections up to a third. The rest is for messages in flight and for the garbage collector.
type Budget int64

// The default and the smallest budget.
const (
	Default Budget = 1 << 30
	Min     Budget = 128 << 20
)

// Resolve returns the budget for a request, where 0 asks for Default. It leaves a quarter
// of the process's cgroup limit to the page cache, but never returns less than Min.
func Resolve(requested int64) (Budget, error) { return resolve(Budget(requested), os.DirFS("/")) }

func resolve(b Budget, root fs.FS) (Budget, error) {
	if b = cmp.Or(b, Default); b < Min {
		return 0, fmt.Errorf("a memory budget of %s is too small; give at least %s", b, Min)
	}
	return max(min(b, cgroupLimit(root)/4*3), Min), nil
}

// reserve is memory that a busy node needs whatever its budget: the requests since the last stable
// checkpoint, which reach about 40 MiB under bulk writes, and the answers of long reads.
// If the caches took their shares of it too, the live heap of a small budget would reach the
// runtime's limit, and the collector could no longer keep the process below it.
const reserve = 48 << 20

// divisible is the part of the budget of which caches and buffers get their shares.
func (b Budget) divisible() int64 { return int64(b) - reserve }

// BlockCache is the size of Pebble's cache, which includes its memtables.
func (b Budget) BlockCache() int64 { return b.divisible() / 16 * 3 }

// NodeCache is the size of the cache of inner tree nodes.
func (b Budget) NodeCache() int64 { return b.divisible() / 16 }

// MemTable is the size of a memtable for each of a number of groups. It is capped because
// a restart after a crash replays what the memtables held.
func (b Budget) MemTable(groups int) int64 { return min(b.divisible()/32/int64(groups), 64<<20) }

// WriteBuffers is the size of the write buffers of each of a number of groups.
func (b Budget) WriteBuffers(groups int) int { return int(min(b.divisible()/8/int64(groups), 1<<30)) }

// Connections is the memory for the connections that a node accepts.
func (b Budget) Connections() int64 { return b.divisible() / 3 }

// SignatureTables is the memory for the tables that speed up the signature checks of active keys.
func (b Budget) SignatureTables() int64 { return b.divisible() / 24 }

// ReadWorkers is how many long reads may run at once. Each holds an answer of up to 4 MiB twice.
// One core is left for the consensus loop.
func (b Budget) ReadWorkers() int { return max(min(runtime.GOMAXPROCS(0)-1, int(b/(64<<20))), 2) }

// Heap is the limit for the Go runtime. That limit is soft, so it leaves an eighth of the budget
// for what is allocated during a collection. With cgo, Pebble allocates its cache outside it.
func (b Budget) Heap() int64 {
	heap := int64(b) / 8 * 7
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "1"}) {
		return heap - b.BlockCache()
	}
	return heap
}

func (b Budget) String() string {
	if b > 0 && b%(1<<20) == 0 {
		return fmt.Sprintf("%dMiB", b>>20)
	}
	return fmt.Sprintf("%dB", int64(b))
}

var units = map[string]float64{"": 1, "k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12, "ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40}

// Parse returns the bytes of a size such as 512MiB, 1.5Gi, 2GB or 1073741824.
func Parse(text string) (int64, error) {
	unit := strings.TrimLeft(text, "0123456789.")
	number, err := strconv.ParseFloat(strings.TrimSuffix(text, unit), 64)
	factor := units[strings.TrimSuffix(strings.ToLower(strings.TrimSpace(unit)), "b")]
	if size := number * factor; err == nil && size >= 1 && size < 1<<60 {
		return int64(size), nil
	}
	return 0, fmt.Errorf("%q is not a size; write a number and a unit, such as 512MiB or 2GiB", text)
}

// Limit returns the memory limit of the process's cgroup in bytes, or about math.MaxInt64 without one.
func Limit() int64 { return int64(cgroupLimit(os.DirFS("/"))) }

// cgroupLimit returns the lowest memory limit of the process's cgroup and its ancestors,
// under cgroup v1 or v2.
func cgroupLimit(root fs.FS) Budget {
	limit := Budget(math.MaxInt64)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // absent outside Linux
	for line := range strings.Lines(string(groups)) {
		_, line, _ = strings.Cut(strings.TrimSpace(line), ":")
		controllers, dir, _ := strings.Cut(line, ":")
		names := []string{"memory.max", "memory.high"}
		if controllers != "" {
			names = []string{"memory.limit_in_bytes"}
		}
		for dir, child := path.Join("/", dir), ""; dir != child; dir, child = path.Dir(dir), dir {
			for _, name := range names {
				text, _ := fs.ReadFile(root, path.Join("sys/fs/cgroup", controllers, dir, name))
				if n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
					limit = min(limit, Budget(n))
				}
			}
		}
	}
	return limit
}
