package records

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/kv"
)

// fakeTable answers each request after its shard's latency.
type fakeTable struct {
	shards atomic.Int64
	delay  func(shard int) time.Duration

	mu           sync.Mutex
	requests     int
	stored       map[uint32]uint64 // by key, the number of its line
	puts         int
	active, peak int
	overtaken    bool // a line was stored after a later one of its key
}

func newFakeTable(shards int64, delay func(shard int) time.Duration) (*fakeTable, *Loader) {
	f := &fakeTable{delay: delay, stored: map[uint32]uint64{}}
	f.shards.Store(shards)
	return f, NewTableLoader(f.putAll, f.shardOf, time.Hour)
}

func (f *fakeTable) shardOf(key []byte) int {
	return int(int64(crc32.ChecksumIEEE(key)) % f.shards.Load())
}

func (f *fakeTable) putAll(_ context.Context, ops []kv.Put) []error {
	f.mu.Lock()
	f.requests, f.active = f.requests+1, f.active+len(ops)
	f.peak = max(f.peak, f.active)
	f.mu.Unlock()
	<-time.After(f.delay(f.shardOf(ops[0].Key)))
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, op := range ops {
		key, number := binary.BigEndian.Uint32(op.Key), binary.BigEndian.Uint64(op.Value)
		f.overtaken = f.overtaken || number < f.stored[key]
		f.stored[key] = number
	}
	f.puts, f.active = f.puts+len(ops), f.active-len(ops)
	return make([]error, len(ops))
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
		if !l.Begin(ctx, int64(n), Pair{Put: kv.Put{Key: fakeKey(n % keys), Value: value}}) {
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
	for shards, lines := range map[int64]int{16: 100_000, 64: 180_000} {
		synctest.Test(t, func(t *testing.T) {
			f, l := newFakeTable(shards, func(shard int) time.Duration { return time.Duration(5000+80*shard) * time.Millisecond })
			l.bufferBytes = min(int(shards)*3<<19, 48<<20) // so that the input is longer
			feed(t.Context(), l, 1, lines, math.MaxInt)
			mustFinish(t, l, int64(lines))
			if mean := lines / f.requests; mean < 700 || f.peak < 48<<10 || f.peak > 64<<10 {
				t.Errorf("%d shards: %d puts in a request, and %d in flight", shards, mean, f.peak)
			}
		})
	}
}

func TestTableLoadPassesAPausedShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, l := newFakeTable(4, pausedShard)
		const buffered, lines = 6000, 30_000
		l.bufferBytes = buffered * (104 + lineOverhead)
		var reading sync.WaitGroup
		reading.Go(func() { feed(t.Context(), l, 1, lines, math.MaxInt) })
		<-time.After(59 * time.Second)
		// The reader stops when the paused shard's lines, a quarter of all, fill the buffer.
		if got := f.count(); got < 5*buffered/2 || got > 7*buffered/2 {
			t.Errorf("the other shards got %d puts during the pause", got)
		}
		reading.Wait()
		mustFinish(t, l, lines)
	})
}

func TestTableLoadKeepsTheOrderOfAKeyThroughASplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, l := newFakeTable(1, pausedShard)
		feed(t.Context(), l, 1, 5000, 4000)
		synctest.Wait()
		f.shards.Store(2)
		feed(t.Context(), l, 5001, 12_000, 4000)
		if mustFinish(t, l, 12_000); f.overtaken {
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
		l := NewTableLoader(func(_ context.Context, ops []kv.Put) []error { return slices.Repeat([]error{refused}, len(ops)) },
			func(key []byte) int { return min(int(binary.BigEndian.Uint32(key))-1, 1) }, time.Hour)
		feed(t.Context(), l, 1, 1100, math.MaxInt)
		synctest.Wait()
		if done, first, err := l.Wait(); done != 0 || first != 1 || !errors.Is(err, refused) {
			t.Errorf("%d lines are done, and line %d is not: %v", done, first, err)
		}
	})
}

func TestTableLoadRepeatsOnlyUnknownPuts(t *testing.T) {
	var sizes []int
	l := NewTableLoader(func(_ context.Context, ops []kv.Put) []error {
		errs := make([]error, len(ops))
		if sizes = append(sizes, len(ops)); len(sizes) == 1 {
			errs[3] = &advice.Error{Outcome: session.OutcomeUnknown, Cause: "no answer"}
		}
		return errs
	}, func([]byte) int { return 0 }, time.Hour)
	synctest.Test(t, func(t *testing.T) {
		feed(t.Context(), l, 1, 10, math.MaxInt)
		if mustFinish(t, l, 10); !slices.Equal(sizes, []int{10, 1}) {
			t.Errorf("the requests have %v puts", sizes)
		}
	})
}

// The link takes two seconds for a batch, so three for each shard would outlast the timeout.
func TestTableLoadKeepsWithinItsTimeoutOnASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := newFakeTable(16, nil)
		link := make(chan struct{}, 1)
		l := NewTableLoader(func(ctx context.Context, ops []kv.Put) []error {
			link <- struct{}{}
			<-time.After(2 * time.Second * time.Duration(len(ops)) / 1024)
			<-link
			return slices.Repeat([]error{ctx.Err()}, len(ops))
		}, f.shardOf, PutTimeout)
		feed(t.Context(), l, 1, 80_000, math.MaxInt)
		mustFinish(t, l, 80_000)
	})
}

// Batches of large DynamoDB items wait for each other's memory, however long the timeout is.
func TestBatchLoaderLeavesTheTimeoutToItsWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewBatchLoader(func(ctx context.Context, batch []kv.Put) []error {
			<-time.After(time.Hour)
			return []error{ctx.Err()}
		}, func([]byte) int { return 0 }, 1, time.Second)
		l.Begin(t.Context(), 1, Pair{Key: []byte("k")})
		if done, _, err := l.Wait(); done != 1 || err != nil {
			t.Errorf("%d puts are done: %v", done, err)
		}
	})
}
