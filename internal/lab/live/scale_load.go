package live

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

func itemKey(n int) []byte { return fmt.Appendf(nil, "item/%09d", n) }

// randomBytes returns a value that cannot be compressed.
func randomBytes(size int) []byte {
	value := make([]byte, size)
	_, _ = rand.Read(value) // it never fails
	return value
}

func (e *elastic) putItem(ctx context.Context, n, size int) error {
	_, _, err := e.table.Put(ctx, kv.Put{Key: itemKey(n), Value: randomBytes(size)})
	return err
}

// fill writes the items from 0 to count.
func (e *elastic) fill(ctx context.Context, count, size int) error {
	_, err := closedLoop(ctx, 256, func(n int) bool { return n < count }, func(n int) error { return e.putItem(ctx, n, size) })
	return err
}

// closedLoop has each caller make one numbered call after the other while more holds for its
// number, or until a call fails. It returns how many have succeeded.
func closedLoop(ctx context.Context, callers int, more func(n int) bool, call func(n int) error) (int, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var next, succeeded atomic.Int64
	var calling sync.WaitGroup
	for range callers {
		calling.Go(func() {
			for n := int(next.Add(1) - 1); ctx.Err() == nil && more(n); n = int(next.Add(1) - 1) {
				if err := call(n); err != nil {
					fail(err)
					return
				}
				succeeded.Add(1)
			}
		})
	}
	calling.Wait()
	return int(succeeded.Load()), context.Cause(ctx)
}

// timing is when a call was due, and when it succeeded.
type timing struct{ due, ended time.Time }

// openLoop starts numbered calls at a rate per second, however long earlier ones take. The
// returned function ends that, and returns the calls' timings in the order of their ends, or the first failure.
func openLoop(ctx context.Context, rate float64, call func(n int) error) (stop func() ([]timing, error)) {
	starting, end := context.WithCancel(ctx)
	var calling sync.WaitGroup
	var mu sync.Mutex
	var timings []timing
	var failure error
	inFlight := make(chan struct{}, maxCalls)
	began := time.Now()
	calling.Go(func() {
		for n := 0; ; n++ {
			due := began.Add(time.Duration(float64(n) / rate * float64(time.Second)))
			if !async.Sleep(starting, time.Until(due)) {
				return
			}
			inFlight <- struct{}{}
			calling.Go(func() {
				err := call(n)
				<-inFlight
				mu.Lock()
				defer mu.Unlock()
				if err == nil {
					timings = append(timings, timing{due, time.Now()})
				} else if failure == nil {
					failure = err
					end()
				}
			})
		}
	})
	return func() ([]timing, error) {
		end()
		calling.Wait()
		return timings, failure
	}
}

// pauses returns the longest latency of the calls that ended from one time to another, counted from
// when they were due, and the longest time in which none ended.
func pauses(timings []timing, from, to time.Time) (latency, gap time.Duration) {
	for i, t := range timings {
		if t.ended.Before(from) || t.ended.After(to) {
			continue
		}
		latency = max(latency, t.ended.Sub(t.due))
		if i > 0 {
			gap = max(gap, t.ended.Sub(timings[i-1].ended))
		}
	}
	return latency, gap
}

// zipf is a distribution in which item n has a weight of 1/(n+1)^exponent. It holds the
// cumulative probabilities. Package rand has none for exponents up to 1.
type zipf []float64

func newZipf(items int, exponent float64) zipf {
	z, total := make(zipf, items), 0.0
	for n := range z {
		total += math.Pow(float64(n+1), -exponent)
		z[n] = total
	}
	for n := range z {
		z[n] /= total
	}
	return z
}

// item maps a uniform number in [0, 1) to an item.
func (z zipf) item(uniform float64) int {
	n, _ := slices.BinarySearch(z, uniform)
	return n
}
