package gateway

import (
	"context"
	"math"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"

	"github.com/tagma-db/tagma/internal/base/memory"
)

const (
	defaultMaxMemory = 4 << 30
	minMaxMemory     = 16 << 20 // that the gateway chooses by itself
)

// budget counts the bytes that the gateway holds for its clients. Refusals
// begin above half the limit, which leaves the rest for calls in progress.
type budget struct {
	limit    int64
	used     atomic.Int64
	buffered byteCount     // the part of used that is requests in gRPC's buffers
	feeds    atomic.Int64  // that are running
	exceeded chan struct{} // capacity 1; signalled when used passes limit

	spared atomic.Pointer[reservation] // see reservation.spare; nil: no call is
}

// byteCount is a parent of reservations that has no limit.
type byteCount struct{ atomic.Int64 }

func (c *byteCount) add(bytes int64) { c.Add(bytes) }

func newBudget(limit int64) *budget {
	if limit == 0 {
		limit = defaultBudget(heapLimit(), memory.Limit())
	}
	return &budget{limit: limit, exceeded: make(chan struct{}, 1)}
}

// defaultBudget takes at most half of the cgroup's limit. The rest is for the runtime and for garbage.
func defaultBudget(heapLimit, cgroupLimit int64) int64 {
	if heapLimit == math.MaxInt64 {
		heapLimit = defaultMaxMemory
	}
	return min(heapLimit, max(cgroupLimit/2, minMaxMemory))
}

// heapLimit is 8 times the Go memory limit, or math.MaxInt64 without one.
func heapLimit() int64 {
	if soft := debug.SetMemoryLimit(-1); soft < math.MaxInt64/8 {
		return 8 * soft
	}
	return math.MaxInt64
}

// liveHeap returns the bytes that survived the latest garbage collection, and its number.
func liveHeap() (bytes int64, cycle uint64) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64()), samples[1].Value.Uint64()
}

func (b *budget) overloaded() bool { return b.used.Load() > b.limit/2 }

func (b *budget) critical() bool { return b.used.Load() > b.limit/4*3 }

// feedShare is the bytes that one feed may cache, and also those that it may be fetching. All
// feeds together thus take a quarter of the limit at most, and cause no overload by themselves.
func (b *budget) feedShare() int { return int(min(b.limit/8/max(b.feeds.Load(), 1), math.MaxInt32)) }

func (b *budget) add(bytes int64) {
	if b.used.Add(bytes) > b.limit {
		select {
		case b.exceeded <- struct{}{}:
		default:
		}
	}
}

// reservation is the part of the budget that a connection, call or response
// holds. Releasing it returns everything, and later changes are ignored.
type reservation struct {
	parent interface{ add(bytes int64) }
	conn   *connection // set if Reserve is used
	direct bool        // it is of a call whose upload cannot be aborted; set before Reserve is used

	mu       sync.Mutex
	bytes    int64
	released bool
}

func (r *reservation) add(bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.released {
		r.bytes += bytes
		r.parent.add(bytes)
	}
}

func (r *reservation) size() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bytes
}

func (r *reservation) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.parent.add(-r.bytes)
	r.bytes, r.released = 0, true
	if r.direct {
		r.conn.table.budget.spared.CompareAndSwap(r, nil)
	}
}

// Reserve implements memory.Meter for a call. The error is errNoMemory, or
// context.Canceled if the call or its connection has ended.
func (r *reservation) Reserve(bytes int) error {
	if bytes > 0 {
		if r.ended() || r.conn.memory.ended() {
			return context.Canceled
		}
		t := r.conn.table
		t.reserving.Lock()
		defer t.reserving.Unlock()
		if !r.conn.fits(int64(bytes)) && !r.spare(int64(bytes)) {
			return r.conn.refuse()
		}
	}
	r.add(int64(bytes))
	return nil
}

// spare reports whether a call that would be refused may take bytes after all. The requests of a burst stay in gRPC's
// buffers until their refusals have been written, so each could be refused because of the others, and none served.
// If only those buffers are in the way, one call at a time may therefore go on. It leaves a sixteenth of the budget
// for what still arrives, because connections are closed at the limit.
func (r *reservation) spare(bytes int64) bool {
	b := r.conn.table.budget
	used := b.used.Load() + bytes
	if !r.direct || used > b.limit/16*15 || used-b.buffered.Load() > b.limit/2 {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.released && (b.spared.Load() == r || b.spared.CompareAndSwap(nil, r))
}

func (r *reservation) ended() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.released
}

// reserveForCall gives a call a reservation on its connection, for reserve, holds and memory.Hold.
func reserveForCall(ctx context.Context) (context.Context, *reservation) {
	c := payerOf(ctx)
	r := &reservation{parent: &c.memory, conn: c}
	return memory.WithMeter(ctx, r), r
}

// reserve takes bytes until a call ends, or refuses them.
func reserve(ctx context.Context, bytes int) error {
	held := memory.NewHold(ctx)
	return held.Set(bytes)
}

// holds changes the bytes reserved for a call that cannot be refused any more. They are released when it ends.
func holds(ctx context.Context, bytes int) {
	if r, ok := memory.MeterOf(ctx).(*reservation); ok {
		r.add(int64(bytes))
	}
}
