package live

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

// maxCalls bounds the calls that a worker has in flight, each of which is a goroutine.
const maxCalls = 1 << 16

// puts is a worker's job: to put random values, each under a new key. Its steps end with a
// tally, and with an audit.
type puts struct {
	Dir       string
	Keyspaces []string // used in turn
	Prefix    string   // of the keys
	Value     int      // bytes
	Timeout   time.Duration

	Callers int     // that each wait for their last call; if 0,
	Rate    float64 // calls start at this rate per second, whatever becomes of earlier ones

	Time  time.Duration // in which calls start; 0: until the next step
	Count int           // of calls; 0: no limit
}

// tally is how the calls ended.
type tally struct {
	Done, Refused, Unknown int     // Refused: definitely not done
	Skipped                int     // due, and not started because the worker could not keep up
	Seconds                float64 // in which calls started, or until the last success if that is later
	P99Millis              float64 // of all calls
	Failure                string  // the first
}

func (t *tally) add(x tally) {
	t.Done, t.Refused, t.Unknown, t.Skipped = t.Done+x.Done, t.Refused+x.Refused, t.Unknown+x.Unknown, t.Skipped+x.Skipped
	t.Seconds, t.P99Millis = max(t.Seconds, x.Seconds), max(t.P99Millis, x.P99Millis)
	if t.Failure == "" {
		t.Failure = x.Failure
	}
}

func (t *tally) failed() int { return t.Refused + t.Unknown }

func (t *tally) rate() float64 {
	if t.Done == 0 {
		return 0
	}
	return float64(t.Done) / t.Seconds
}

// audit counts the calls whose outcome does not match what the store holds afterwards.
type audit struct {
	Lost          int // acknowledged, and absent
	RefusedStored int // definitely not done, and present
	UnknownAbsent int // of unknown outcome, and absent although the links were sound
}

func (a *audit) add(x audit) {
	a.Lost, a.RefusedStored, a.UnknownAbsent = a.Lost+x.Lost, a.RefusedStored+x.RefusedStored, a.UnknownAbsent+x.UnknownAbsent
}

func (a *audit) note(told model.Outcome, present bool) {
	switch wrong := model.CheckInsert(told, present) != nil; {
	case wrong && !present:
		a.Lost++
	case wrong:
		a.RefusedStored++
	case told == model.Unknown && !present:
		a.UnknownAbsent++
	}
}

// putter is a puts job under way.
type putter struct {
	*puts
	spaces []*client.Client
	noise  []byte // values are parts of it
	began  time.Time

	mu        sync.Mutex
	tally     tally
	outcomes  []model.Outcome // by the number of the call
	latencies []time.Duration // one for each call that has ended
}

const noiseBytes = 16 << 20 // more than any compressor's window

func (p *puts) work(ctx context.Context, s steps) error {
	c, err := client.Open(client.Options{Dir: p.Dir, Timeout: p.Timeout})
	if err != nil {
		return err
	}
	defer c.Close()
	w := &putter{puts: p, noise: make([]byte, noiseBytes+p.Value)}
	if _, err := rand.Read(w.noise); err != nil {
		return err
	}
	for _, name := range p.Keyspaces {
		w.spaces = append(w.spaces, c.Keyspace(name))
	}
	if err := w.flush(ctx); err != nil {
		return err
	}
	if err := done(s, struct{}{}); err != nil {
		return err
	}
	if err := done(s, w.run(ctx, s.next)); err != nil {
		return err
	}
	a, err := w.audit(ctx)
	if err != nil {
		return err
	}
	return done(s, a)
}

// flush waits for one more put in each keyspace, which follows what the client has sent.
func (w *putter) flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, c := range w.spaces {
		if _, _, err := c.Put(ctx, kv.Put{Key: []byte("flush"), Value: w.noise[:min(w.Value, 16<<10)]}); err != nil {
			return err
		}
	}
	return nil
}

func (w *putter) key(n int) []byte { return fmt.Appendf(nil, "%s%09d", w.Prefix, n) }

func (w *putter) run(ctx context.Context, stop <-chan struct{}) tally {
	starting, cancel := context.WithCancel(ctx)
	defer cancel()
	if w.began = time.Now(); w.Time > 0 {
		defer time.AfterFunc(w.Time, cancel).Stop()
	} else if w.Count == 0 {
		go func() { <-stop; cancel() }()
	}
	var calls sync.WaitGroup
	for range w.Callers {
		calls.Go(func() {
			for starting.Err() == nil && w.call(ctx) {
			}
		})
	}
	started := 0
	if w.Callers == 0 {
		var inFlight atomic.Int64
		for n := 0; async.Sleep(starting, time.Until(w.began.Add(time.Duration(float64(n)/w.Rate*float64(time.Second))))); n++ {
			if inFlight.Load() < maxCalls {
				started++
				inFlight.Add(1)
				calls.Go(func() { w.call(ctx); inFlight.Add(-1) })
			}
		}
	}
	calls.Wait()
	w.tally.Seconds = max(w.tally.Seconds, w.Time.Seconds()) // or a collapse would leave the rate that preceded it
	w.tally.Skipped = max(0, int(w.Rate*w.Time.Seconds())-started)
	if slices.Sort(w.latencies); len(w.latencies) > 0 {
		w.tally.P99Millis = 1000 * w.latencies[int(math.Ceil(0.99*float64(len(w.latencies))))-1].Seconds()
	}
	return w.tally
}

// call makes the next call, and reports false if there is none.
func (w *putter) call(ctx context.Context) bool {
	w.mu.Lock()
	n := len(w.outcomes)
	if w.Count > 0 && n == w.Count {
		w.mu.Unlock()
		return false
	}
	w.outcomes = append(w.outcomes, model.Unknown)
	w.mu.Unlock()
	began := time.Now()
	_, _, err := w.spaces[n%len(w.spaces)].Put(ctx, kv.Put{Key: w.key(n), Value: w.noise[n*w.Value%noiseBytes:][:w.Value]})
	took := time.Since(began)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.latencies = append(w.latencies, took)
	w.outcomes[n] = model.OutcomeOf(err)
	switch w.outcomes[n] {
	case model.Done:
		w.tally.add(tally{Done: 1, Seconds: time.Since(w.began).Seconds()})
	case model.Unknown:
		w.tally.add(tally{Unknown: 1, Failure: err.Error()})
	default:
		w.tally.add(tally{Refused: 1, Failure: err.Error()})
	}
	return true
}

func (w *putter) audit(ctx context.Context) (a audit, err error) {
	if err := w.flush(ctx); err != nil {
		return a, err
	}
	present := map[string]bool{}
	for _, c := range w.spaces {
		if err := c.Pages(ctx, kv.Range{Interval: kv.Prefix([]byte(w.Prefix)), KeysOnly: true}, func(page kv.RangeReply, _ int64) error {
			for _, pair := range page.KVs {
				present[string(pair.Key)] = true
			}
			return nil
		}); err != nil {
			return a, err
		}
	}
	for n, told := range w.outcomes {
		a.note(told, present[string(w.key(n))])
	}
	return a, nil
}

// clientDir is the directory of the nth client key.
func clientDir(c *testbed.Cluster, n int) string {
	if n == 0 {
		return filepath.Join(c.Dir, "client")
	}
	return filepath.Join(c.Dir, fmt.Sprint("client-", n))
}

// smallPuts starts a client with a key of its own on the first client host. From its
// next step to the one after, it puts values of 128 bytes at a rate per second.
func (s *site) smallPuts(ctx context.Context, rate float64, timeout time.Duration, keyspaces ...string) (*worker, error) {
	return startWorker(ctx, s.clients[0], job{Puts: &puts{Dir: clientDir(s.Cluster, len(s.clients)), Keyspaces: keyspaces, Prefix: "small/", Value: 128, Timeout: timeout, Rate: rate}})
}
