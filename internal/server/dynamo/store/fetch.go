package store

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

// Many rows are read in waves. Each wave costs a round trip, and its size in bytes is only known afterwards. So a wave
// has as many rows as should fit into waveBytes. The first goes by the rows that were lately read from the same tables,
// and the later ones by the longest row that the request has met.
const (
	waveBytes   = 2 << 20
	readsAtOnce = 128
	// smallWave is how many rows are read at once if their size is not known, or the gateway has no memory for more.
	smallWave = 16
	// maxFailedWaves bounds the timeouts for which one request waits. After a wave without any row, the next has all of a batch.
	maxFailedWaves = 2
)

// expectedSize returns the bytes for each row of the first wave. A few long items do not make that smaller than smallWave.
func expectedSize(refs []Ref) (bytes int) {
	const most = waveBytes / smallWave
	for _, r := range refs[:min(len(refs), readsAtOnce)] {
		recent := int(r.Table.sizes.recent.Load())
		if recent == 0 {
			return most
		}
		bytes = max(bytes, recent)
	}
	return min(bytes, most)
}

// fetched is a row, or why it was not read. A missing row is the zero KV.
type fetched struct {
	pair kv.KV
	at   int64 // a revision of its shard, no later than the one that was read
	err  error
}

// fetch is fetchEach for a caller that fails unless each row was read.
func fetch(ctx context.Context, refs []Ref, maxAge time.Duration, yield func(i int, r fetched) (more bool, err error)) (all bool, _ error) {
	return fetchEach(ctx, refs, maxAge, func(i int, r fetched) (bool, error) {
		if r.err != nil {
			return false, r.err
		}
		return yield(i, r)
	})
}

// fetchEach reads rows concurrently, and yields them in order until yield returns false. It reports whether it has
// yielded all. With a maxAge of 0, it asks quorums.
func fetchEach(ctx context.Context, refs []Ref, maxAge time.Duration, yield func(i int, r fetched) (more bool, err error)) (all bool, _ error) {
	held := memory.NewHold(ctx)
	defer held.Release()
	done, longest, failedWaves := 0, 1, 0
	for expected := expectedSize(refs); done < len(refs) && failedWaves < maxFailedWaves; expected = longest {
		held.Release()
		size := min(max(waveBytes/expected, 1), readsAtOnce, len(refs)-done)
		wave, err := readWave(ctx, refs[done:done+size], maxAge, &held)
		if err != nil && size > smallWave {
			wave, err = readWave(ctx, refs[done:done+smallWave], maxAge, &held)
		}
		if err != nil {
			_, err = yield(done, fetched{err: err})
			return false, err
		}
		for _, r := range wave {
			if more, err := yield(done, r); !more || err != nil {
				return false, err
			}
			done++
			longest = max(longest, len(r.pair.Key)+len(r.pair.Value))
		}
		if slices.ContainsFunc(wave, func(r fetched) bool { return r.err != nil }) {
			failedWaves++
		}
	}
	return done == len(refs), nil
}

// read reads the row as one of so many concurrent calls.
func (r Ref) read(ctx context.Context, calls int, maxAge time.Duration) (_ kv.KV, at int64, _ error) {
	if err := r.Table.checkNotDeleted(ctx, r.Row, maxAge); err != nil {
		return kv.KV{}, 0, err
	}
	return r.Table.rowsFor(calls).ControlPlane().GetSince(ctx, r.Row, maxAge)
}

// readWave reads rows concurrently, and fails only if there is no memory to begin. They may be far longer than expected,
// so it grows held as they arrive, and abandons the other reads once that is refused.
func readWave(ctx context.Context, refs []Ref, maxAge time.Duration, held *memory.Hold) ([]fetched, error) {
	leave, err := awaitRoom(ctx, held, func() int { return expectedOf(refs) })
	if err != nil {
		return nil, err
	}
	defer leave()
	ctx, abandon := context.WithCancel(ctx)
	defer abandon()
	wave := make([]fetched, len(refs))
	var mu sync.Mutex // guards held, arrived and refusal
	var arrived int
	var refusal error
	_ = async.Each(len(refs), len(refs), func(i int) error { // each row has its own error
		pair, at, err := refs[i].read(ctx, len(refs), maxAge)
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			refs[i].Table.sizes.note(pair)
		}
		if err == nil && refusal == nil {
			arrived += len(pair.Key) + len(pair.Value)
			refusal = held.AtLeast(arrived)
		}
		if refusal != nil {
			abandon()
		}
		if wave[i].err = cmp.Or(refusal, err); wave[i].err == nil {
			wave[i].pair, wave[i].at = pair, at
		}
		return nil
	})
	if refusal == nil {
		_ = held.Set(arrived) // it shrinks
	}
	return wave, nil
}
