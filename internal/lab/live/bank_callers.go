package live

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
)

const failurePause = 10 * time.Millisecond // of a caller whose call has failed

// workload is callers that each repeat a call. Unlike those of closedLoop, they go on after a failure.
type workload struct {
	callers        int
	timeout, pause time.Duration // of each call, and after it
	call           func(ctx context.Context, caller, n int) error
}

// callCounts is what the callers of a workload have achieved.
type callCounts struct {
	succeeded, failed int // a success counts only if it came before the end
	starved           int // callers without a success
	elapsed, longest  time.Duration
	lastError         error
}

func (c callCounts) rate() float64 { return float64(c.succeeded) / c.elapsed.Seconds() }

// check returns an error if a call has failed or a caller has starved.
func (c callCounts) check(who string) error {
	if c.failed > 0 {
		return fmt.Errorf("%d calls of %s failed and %d succeeded: %w", c.failed, who, c.succeeded, c.lastError)
	} else if c.starved > 0 {
		return fmt.Errorf("%d of %s finished no call in %.1f s", c.starved, who, c.elapsed.Seconds())
	}
	return nil
}

// during runs the callers until meanwhile returns, and waits for their last calls.
func (w workload) during(ctx context.Context, meanwhile func()) callCounts {
	calling, stop := context.WithCancel(ctx)
	counts, began := callCounts{starved: w.callers}, time.Now()
	var mu sync.Mutex
	var running sync.WaitGroup
	for caller := range w.callers {
		running.Go(func() {
			served := sync.OnceFunc(func() { counts.starved-- })
			for n := 0; calling.Err() == nil; n++ {
				limited, cancel := context.WithTimeout(ctx, w.timeout)
				called, pause := time.Now(), w.pause
				err := w.call(limited, caller, n)
				cancel()
				mu.Lock()
				counts.longest = max(counts.longest, time.Since(called))
				if err != nil {
					counts.failed, counts.lastError, pause = counts.failed+1, err, pause+failurePause
				} else if calling.Err() == nil {
					counts.succeeded++
					served()
				}
				mu.Unlock()
				if pause > 0 {
					async.Sleep(calling, pause)
				}
			}
		})
	}
	meanwhile()
	stop()
	counts.elapsed = time.Since(began)
	running.Wait()
	return counts
}

func (w workload) run(ctx context.Context, d time.Duration) callCounts {
	return w.during(ctx, func() { async.Sleep(ctx, d) })
}

// runBeside is run while neighbours call too. They start a little earlier.
func (w workload) runBeside(ctx context.Context, d time.Duration, neighbours workload) (own, theirs callCounts) {
	theirs = neighbours.during(ctx, func() {
		async.Sleep(ctx, 200*time.Millisecond)
		own = w.run(ctx, d)
	})
	return own, theirs
}
