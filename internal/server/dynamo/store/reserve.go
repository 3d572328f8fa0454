package store

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

// The size of a reply is only known once it has arrived. To reserve the largest possible one for every read would let a
// small gateway have only a few under way. So a read goes by the rows that its table has lately had:
//
//  1. It waits for room for the expected replies in the gateway's ReadQueue, and reserves them. A read that expects no
//     more than memory.Allowance does neither.
//  2. It leaves the queue when the replies are there, and reserves what they really take. If that is refused, it drops them.
//     Either way, the next read knows their size.
//  3. It reserves each item's attr.DecodeCost before it decodes the item.
//
// Only the first step waits, and only for reads that are under way and wait for no memory. So requests cannot block each other.
//
// For example, 64 callers each read an item of 400 KB. With a queue of 16 MiB, 40 of them ask the cluster at once.

// ReadQueue is what a memory.Meter can implement, so that a burst of reads waits where it would otherwise be refused.
type ReadQueue interface {
	// Enter waits for room. It asks for the size once the caller is next, and grants less if that exceeds the whole queue.
	Enter(ctx context.Context, size func() int) (granted int, leave func(), err error)
}

// awaitRoom raises held to the expected size of some replies. The caller leaves once they have arrived.
func awaitRoom(ctx context.Context, held *memory.Hold, size func() int) (leave func(), _ error) {
	bytes := size()
	queue, waits := memory.MeterOf(ctx).(ReadQueue)
	if !waits || bytes <= memory.Allowance {
		return func() {}, held.AtLeast(bytes)
	}
	bytes, leave, err := queue.Enter(ctx, size)
	if err != nil {
		return nil, err
	}
	if err := held.AtLeast(bytes); err != nil {
		leave()
		return nil, err
	}
	return leave, nil
}

const (
	// unknownRowBytes is expected of the rows of a table that was not read yet.
	unknownRowBytes = 128 << 10
	// pairBytes is what a kv.KV takes beside its key and value.
	pairBytes = 96
)

// rowSizes estimates how long the rows of a table are. It follows a longer row at once, and shorter ones slowly.
// Concurrent reads may overwrite each other's updates, which only makes the estimate larger or smaller.
type rowSizes struct {
	recent atomic.Int64 // bytes; 0 until a row was found
	missed atomic.Bool  // a read has found nothing
}

func (s *rowSizes) note(pair kv.KV) {
	if pair.Key == nil {
		s.missed.Store(true)
		return
	}
	s.noteBytes(len(pair.Key) + len(pair.Value))
}

func (s *rowSizes) noteBytes(bytes int) {
	recent := s.recent.Load()
	s.recent.Store(max(int64(bytes), recent-recent/32))
}

// noteLongest is note for the rows of a reply.
func (s *rowSizes) noteLongest(pairs []kv.KV) {
	var longest kv.KV
	for _, pair := range pairs {
		if len(pair.Key)+len(pair.Value) > len(longest.Key)+len(longest.Value) {
			longest = pair
		}
	}
	s.note(longest)
}

// expected returns the bytes to reserve for a row.
func (s *rowSizes) expected() int {
	recent := int(s.recent.Load())
	if recent == 0 && !s.missed.Load() {
		return unknownRowBytes
	}
	return recent
}

// expectedOf returns the bytes to reserve for some rows.
func expectedOf(refs []Ref) (bytes int) {
	for _, r := range refs {
		bytes += r.Table.sizes.expected()
	}
	return bytes
}

// scope is the Meter of one step of a task. A task has no end at which the gateway would release what it holds.
type scope struct {
	parent memory.Meter

	mu    sync.Mutex
	bytes int
	ended bool
}

// withScope returns a context whose reservations last until release at the latest.
func withScope(ctx context.Context) (_ context.Context, release func()) {
	s := &scope{parent: memory.MeterOf(ctx)}
	if s.parent == nil {
		return ctx, func() {}
	}
	return memory.WithMeter(ctx, s), s.release
}

// Reserve implements memory.Meter.
func (s *scope) Reserve(bytes int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return nil
	}
	if err := s.parent.Reserve(bytes); err != nil {
		return err
	}
	s.bytes += bytes
	return nil
}

func (s *scope) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.parent.Reserve(-s.bytes) // to return bytes never fails
	s.bytes, s.ended = 0, true
}
