package store

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

// Many rows are read in waves. Each wave costs a round trip, and its size in bytes is only known afterwards. So a wave
// has as many rows as should fit into waveBytes. The first goes by the rows that were lately read from the same tables,
// and the later ones by the longest row that the request has met. A wave is one call of GetAll for each of its tables,
// and so one read for each of their shards.
const (
	waveBytes = 2 << 20
	waveRows  = 1024
	// maxWaveBytes ends a wave whose rows are far longer than expected, because the request may not need them all.
	maxWaveBytes = 8 * waveBytes
	// readingBytes is what the client takes for each row of a wave, beside its key and value.
	readingBytes = 512
	// Rows may be far longer than expected, and are reserved only as they arrive. So at most readsAtOnce rows are on
	// their way, which may have 50 MB, or else fullReplies replies, which may have as much.
	readsAtOnce = 128
	fullReplies = 24
	// smallWave is how many rows are read at once if their size is not known, or the gateway has no memory for more.
	smallWave = 16
	// maxFailedWaves bounds the timeouts for which one request waits. After a wave without any row, the next has all of a batch.
	maxFailedWaves = 2
)

// expectedSize returns the bytes for each row of the first wave. A few long items do not make that smaller than smallWave.
func expectedSize(refs []Ref) (bytes int) {
	const most = waveBytes/smallWave - readingBytes
	for _, r := range refs[:min(len(refs), waveRows)] {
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

// fetchEach reads rows in waves, and yields them in order until yield returns false. It reports whether it has
// yielded all. With a maxAge of 0, it asks quorums.
func fetchEach(ctx context.Context, refs []Ref, maxAge time.Duration, yield func(i int, r fetched) (more bool, err error)) (all bool, _ error) {
	held := memory.NewHold(ctx)
	defer held.Release()
	done, longest, failedWaves := 0, 1, 0
	for expected := expectedSize(refs); done < len(refs) && failedWaves < maxFailedWaves; expected = longest {
		held.Release()
		size := min(max(waveBytes/(expected+readingBytes), 1), waveRows, len(refs)-done)
		wave, err := readWave(ctx, refs[done:done+size], maxAge, &held)
		if err != nil && size > smallWave {
			wave, err = readWave(ctx, refs[done:done+smallWave], maxAge, &held)
		}
		if err != nil {
			_, err = yield(done, fetched{err: err})
			return false, err
		}
		longest = max(longest, wave.longest)
		failed := false
		for _, r := range wave.rows {
			if errors.Is(r.err, errWaveFull) { // the next wave, which is smaller, begins here
				break
			}
			if more, err := yield(done, r); !more || err != nil {
				return false, err
			}
			done, failed = done+1, failed || r.err != nil
		}
		if failed {
			failedWaves++
		}
	}
	return done == len(refs), nil
}

var errWaveFull = errors.New("the rows of the wave are far longer than expected")

// wave is rows that are read at the same time.
type wave struct {
	refs    []Ref
	maxAge  time.Duration
	rows    []fetched // one for each of refs
	abandon context.CancelFunc

	mu      sync.Mutex
	held    *memory.Hold
	arrived int   // bytes of the rows that are kept
	longest int   // of all that have arrived
	refusal error // why no more are kept
}

// readWave reads rows, and fails only if there is no memory to begin. They may be far longer than expected,
// so it grows held as their replies arrive, and abandons the other reads once that is refused.
func readWave(ctx context.Context, refs []Ref, maxAge time.Duration, held *memory.Hold) (*wave, error) {
	reading := (len(refs) - 1) * readingBytes // the first row is in the fixed cost of a request
	leave, err := awaitRoom(ctx, held, func() int { return expectedOf(refs) + reading })
	if err != nil {
		return nil, err
	}
	defer leave()
	ctx, abandon := context.WithCancel(ctx)
	defer abandon()
	w := &wave{refs: refs, maxAge: maxAge, rows: make([]fetched, len(refs)), abandon: abandon, held: held}
	byTable := map[*Table][]int{}
	for i, r := range refs {
		byTable[r.Table] = append(byTable[r.Table], i)
	}
	tables := slices.Collect(maps.Keys(byTable))
	_ = async.Each(len(tables), readsAtOnce, func(i int) error { // each row has its own error
		w.read(ctx, tables[i].FanOut(len(tables)), byTable[tables[i]])
		return nil
	})
	_ = held.Set(w.arrived) // it shrinks
	return w, nil
}

// read fills in the rows of one table, given their indexes.
func (w *wave) read(ctx context.Context, t *Table, indexes []int) {
	keys := make([][]byte, len(indexes))
	for at, i := range indexes {
		keys[at] = w.refs[i].Row
	}
	admit := func(ofShard [][]byte, read func() []kv.KV) error {
		err := t.checkNotDeleted(ctx, ofShard[0], w.maxAge)
		if err = cmp.Or(w.keep(t, nil), err); err != nil { // the wave may have been abandoned
			return err
		}
		return w.keep(t, read())
	}
	o := client.GetOptions{MaxAge: w.maxAge, AtOnce: readsAtOnce, Admit: admit}
	if len(w.refs) > readsAtOnce {
		o.AtOnce = fullReplies
	}
	for at, found := range t.rowsFor(1).GetAll(ctx, keys, o) {
		w.rows[indexes[at]] = fetched{pair: found.KV, at: found.Revision, err: found.Err}
		if found.Err == nil && found.KV.Key == nil {
			t.sizes.note(found.KV)
		}
	}
}

// keep reserves the pairs of one reply. After one refusal it refuses all.
func (w *wave) keep(t *Table, pairs []kv.KV) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, pair := range pairs {
		t.sizes.note(pair)
		w.longest = max(w.longest, len(pair.Key)+len(pair.Value))
	}
	if w.refusal != nil {
		return w.refusal
	}
	total := w.arrived + sizeOf(pairs)
	if total > maxWaveBytes {
		w.refusal = errWaveFull
	} else {
		w.refusal = w.held.AtLeast(total)
	}
	if w.refusal != nil {
		w.abandon()
		return w.refusal
	}
	w.arrived = total
	return nil
}
