package records

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/kv"
)

// fakeTable answers each put after its shard's latency. It counts the puts that reach a shard
// at the same instant as one request.
type fakeTable struct {
	shards atomic.Int64
	delay  func(shard int) time.Duration

	mu           sync.Mutex
	requests     map[fakeRequest]bool
	stored       map[string]uint64 // by key, the number of its line
	puts         int
	active, peak int
	overtaken    bool // a line was stored after a later one of its key
}

type fakeRequest struct {
	shard int
	at    time.Time
}

func newFakeTable(shards int64, delay func(shard int) time.Duration) (*fakeTable, *Loader) {
	f := &fakeTable{delay: delay, requests: map[fakeRequest]bool{}, stored: map[string]uint64{}}
	f.shards.Store(shards)
	return f, NewTableLoader(f.put, f.shardOf, time.Hour)
}

func (f *fakeTable) shardOf(key []byte) int {
	return int(int64(crc32.ChecksumIEEE(key)) % f.shards.Load())
}

func (f *fakeTable) put(ctx context.Context, op kv.Put) (kv.PutReply, int64, error) {
	shard := f.shardOf(op.Key)
	f.mu.Lock()
	f.requests[fakeRequest{shard, time.Now()}] = true
	f.active++
	f.peak = max(f.peak, f.active)
	f.mu.Unlock()
	select {
	case <-time.After(f.delay(shard)):
	case <-ctx.Done():
		return kv.PutReply{}, 0, ctx.Err()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	number := binary.BigEndian.Uint64(op.Value)
	f.overtaken = f.overtaken || number < f.stored[string(op.Key)]
	f.stored[string(op.Key)], f.puts, f.active = number, f.puts+1, f.active-1
	return kv.PutReply{}, 0, nil
}

func (f *fakeTable) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.puts
}

func fakeKey(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }

// feed begins the lines first to last, of 100 bytes each, until the loader fails. The keys repeat.
func feed(ctx context.Context, l *Loader, first, last, keys int) {
	for n := first; n <= last; n++ {
		value := make([]byte, 96)
		binary.BigEndian.PutUint64(value, uint64(n))
		if !l.Begin(ctx, int64(n), kv.Put{Key: fakeKey(n % keys), Value: value}) {
			return
		}
	}
}

func mustFinish(t *testing.T, l *Loader, lines int64) {
	t.Helper()
	if done, first, err := l.Wait(); done != lines || first != math.MaxInt64 || err != nil || l.buffered != 0 || len(l.latest) != 0 {
		t.Errorf("%d of %d lines are done, line %d is not, and %d bytes remain: %v", done, lines, first, l.buffered, err)
	}
}

// pausedShard is a delay with which shard 0 answers after a minute.
func pausedShard(shard int) time.Duration {
	if shard == 0 {
		return time.Minute
	}
	return 10 * time.Millisecond
}

func TestTableLoadSendsLargeRequests(t *testing.T) {
	for shards, lines := range map[int64]int{16: 20_000, 64: 60_000} {
		synctest.Test(t, func(t *testing.T) {
			f, l := newFakeTable(shards, func(shard int) time.Duration { return time.Duration(20+3*shard) * time.Millisecond })
			l.bufferBytes = int(shards) << 17 // so that the input is longer
			feed(t.Context(), l, 1, lines, math.MaxInt)
			mustFinish(t, l, int64(lines))
			if mean := lines / len(f.requests); mean < 200 || f.peak > totalCost/minCost {
				t.Errorf("%d shards: %d puts in a request, and %d in flight", shards, mean, f.peak)
			}
		})
	}
}

func TestTableLoadPassesAPausedShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, l := newFakeTable(16, pausedShard)
		const buffered, lines = 2000, 40_000
		l.bufferBytes = buffered * (104 + lineOverhead)
		var reading sync.WaitGroup
		reading.Go(func() { feed(t.Context(), l, 1, lines, math.MaxInt) })
		<-time.After(59 * time.Second)
		// The reader stops when the paused shard's lines, a sixteenth of all, fill the buffer.
		if got := f.count(); got < 10*buffered || got > 16*buffered {
			t.Errorf("the other shards got %d puts during the pause", got)
		}
		reading.Wait()
		mustFinish(t, l, lines)
	})
}

func TestTableLoadKeepsTheOrderOfAKeyThroughASplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, l := newFakeTable(1, pausedShard)
		feed(t.Context(), l, 1, 3000, 1500)
		synctest.Wait()
		f.shards.Store(2)
		feed(t.Context(), l, 3001, 6000, 1500)
		if mustFinish(t, l, 6000); f.overtaken {
			t.Error("a line has overtaken an earlier one of its key")
		}
	})
}

func TestTableLoadSendsTheLinesOfASlowInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, l := newFakeTable(16, func(int) time.Duration { return time.Millisecond })
		for n := 1; n < 30; n += 10 {
			feed(t.Context(), l, n, n+9, 5)
			if <-time.After(2 * inputLinger); f.count() != n+9 {
				t.Fatalf("%d of %d lines are stored", f.count(), n+9)
			}
		}
	})
}

// TestTableLoadResumesAtAnUnsentLine fails while a short queue holds an earlier line than any in flight.
func TestTableLoadResumesAtAnUnsentLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := errors.New("refused")
		l := NewTableLoader(func(context.Context, kv.Put) (kv.PutReply, int64, error) { return kv.PutReply{}, 0, refused },
			func(key []byte) int { return min(int(binary.BigEndian.Uint32(key))-1, 1) }, time.Hour)
		feed(t.Context(), l, 1, 300, math.MaxInt)
		synctest.Wait()
		if done, first, err := l.Wait(); done != 0 || first != 1 || !errors.Is(err, refused) {
			t.Errorf("%d lines are done, and line %d is not: %v", done, first, err)
		}
	})
}
