package store

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/fanout"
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
)

// rowSizes estimates how long the rows of a table are. It follows a longer row at once, and shorter ones slowly.
// Concurrent reads may overwrite each other's updates, which only makes a wave larger or smaller.
type rowSizes struct {
	recent atomic.Int64 // bytes; 0 until a row was found
}

func (s *rowSizes) note(pair kv.KV) {
	if pair.Key != nil {
		recent := s.recent.Load()
		s.recent.Store(max(int64(len(pair.Key)+len(pair.Value)), recent-recent/32))
	}
}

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

// fetch is GetEach for rows, and reports whether it has yielded all. A missing row is the zero KV. With a maxAge of 0, it asks quorums.
func fetch(ctx context.Context, refs []Ref, maxAge time.Duration, yield func(i int, pair kv.KV) (more bool, err error)) (all bool, _ error) {
	held := memory.NewHold(ctx)
	defer held.Release()
	longest := 1
	for done, expected := 0, expectedSize(refs); done < len(refs); expected = longest {
		held.Release()
		size := min(max(waveBytes/expected, 1), readsAtOnce, len(refs)-done)
		if size > smallWave && held.Set(size*expected) != nil {
			size = smallWave
		}
		pairs, err := readWave(ctx, refs[done:done+size], maxAge, &held)
		if err != nil {
			return false, err
		}
		for _, pair := range pairs {
			if more, err := yield(done, pair); !more || err != nil {
				return false, err
			}
			done, longest = done+1, max(longest, len(pair.Key)+len(pair.Value))
		}
	}
	return true, nil
}

// readWave reads rows concurrently. They may be far longer than expected, so it grows held as they arrive, and abandons
// the other reads once that is refused.
func readWave(ctx context.Context, refs []Ref, maxAge time.Duration, held *memory.Hold) ([]kv.KV, error) {
	ctx, abandon := context.WithCancel(fanout.With(ctx, len(refs)))
	defer abandon()
	pairs := make([]kv.KV, len(refs))
	var mu sync.Mutex // guards held, arrived and refusal
	var arrived int
	var refusal error
	err := each(len(refs), len(refs), func(i int) error {
		pair, _, err := refs[i].Table.rows.GetStale(ctx, refs[i].Row, maxAge)
		if err != nil {
			return err
		}
		refs[i].Table.sizes.note(pair)
		mu.Lock()
		defer mu.Unlock()
		arrived += len(pair.Key) + len(pair.Value)
		if refusal == nil {
			refusal = held.AtLeast(arrived)
		}
		if refusal != nil {
			abandon()
			return refusal
		}
		pairs[i] = pair
		return nil
	})
	return pairs, cmp.Or(refusal, err)
}
