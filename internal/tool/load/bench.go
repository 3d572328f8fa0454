package load

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/tool/records"
	"github.com/tagma-db/tagma/kv"
)

// Store is a keyspace or a table.
type Store interface {
	Get(ctx context.Context, key []byte) (kv.KV, bool, error)
	Put(ctx context.Context, op kv.Put) (kv.PutReply, int64, error)
}

// Bench is what to measure.
type Bench struct {
	Workload      string // put, get or mixed
	Callers, Keys int
	Value         int // bytes
	Seconds       float64
	Rate          float64 // operations per second in all; 0: unlimited
	Prefix        string  // of the keys
}

// Progress is told the operations so far, and the milliseconds since its last call.
type Progress func(operations int64, millis int)

const progressInterval = 100 * time.Millisecond

// Report is what bench prints with -w json.
type Report struct {
	Format  int      `json:"format"`
	Ops     int64    `json:"ops"`
	Rate    float64  `json:"ops_per_s"`
	Min     float64  `json:"min_ms"`
	P50     float64  `json:"p50_ms"`
	P99     float64  `json:"p99_ms"`
	P999    float64  `json:"p999_ms"`
	Max     float64  `json:"max_ms"`
	Spread  float64  `json:"stddev_ms"`
	Errors  int64    `json:"errors"`
	Unknown int64    `json:"unknown"`
	CPU     *float64 `json:"server_cpu_s_per_kop"` // null where it cannot be measured

	LastError string `json:"last_error,omitempty"` // of one caller, if any operation has failed
}

// follow shows how many operations were done until all are.
func (p Progress) follow(tallies []tally, all <-chan struct{}) {
	ticker := time.NewTicker(progressInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-all:
			return
		}
		count := int64(0)
		for i := range tallies {
			tallies[i].mu.Lock()
			count += tallies[i].times.TotalCount()
			tallies[i].mu.Unlock()
		}
		p(count, int(progressInterval/time.Millisecond))
	}
}

// Check refuses options that are out of range.
func (b *Bench) Check() error {
	switch {
	case b.Workload != "put" && b.Workload != "get" && b.Workload != "mixed":
		return advice.Usage("choose put, get or mixed", "unknown workload %q", b.Workload)
	case b.Callers < 1 || b.Callers > 100_000:
		return advice.Usage("give 1 to 100000", "--callers is %d", b.Callers)
	case b.Keys < 1 || b.Value < 0 || b.Value > 1<<20:
		return advice.Usage("give at least one key, and values of up to 1 MiB", "--keys is %d and a value has %d bytes", b.Keys, b.Value)
	case b.Callers*b.Value > maxBenchBytes:
		return advice.Usage("give fewer callers or smaller values, together at most 1 GiB", "--callers is %d and a value has %d bytes", b.Callers, b.Value)
	case b.Seconds <= 0 || b.Rate < 0:
		return advice.Usage("give a positive time, and a rate that is not negative", "--seconds is %v and --rate %v", b.Seconds, b.Rate)
	}
	return nil
}

// tally is what some callers saw; a histogram is too large for one each.
type tally struct {
	mu              sync.Mutex
	times           *hdrhistogram.Histogram // microseconds
	failed, unknown int64
	last            error
}

const (
	maxMicros     = int64(10 * time.Minute / time.Microsecond)
	maxTallies    = 64
	maxBenchBytes = 1 << 30 // of the values of all callers
)

func newTallies(callers int) []tally {
	tallies := make([]tally, min(callers, maxTallies))
	for i := range tallies {
		tallies[i].times = hdrhistogram.New(1, maxMicros, 3)
	}
	return tallies
}

// note counts an operation that ended.
func (t *tally) note(took time.Duration, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case err == nil:
		_ = t.times.RecordValue(min(took.Microseconds(), maxMicros)) // it is in range
		return
	case client.Unknown(err):
		t.unknown++
	default:
		t.failed++
	}
	t.last = err
}

// Run measures, with the CPU time of the servers in pids. It first puts the keys that reads need.
func (b *Bench) Run(ctx context.Context, c Store, pids []int, p Progress) (*Report, error) {
	if b.Workload != "put" {
		if err := b.fill(ctx, c); err != nil {
			return nil, err
		}
	}
	tallies := newTallies(b.Callers)
	cpu, haveCPU := CPUSeconds(pids)
	var group sync.WaitGroup
	began := time.Now()
	end := began.Add(time.Duration(b.Seconds * float64(time.Second)))
	for i := range b.Callers {
		group.Go(func() { b.call(ctx, c, i, began, end, &tallies[i%len(tallies)]) })
	}
	all := make(chan struct{})
	go func() { group.Wait(); close(all) }()
	p.follow(tallies, all)
	took := time.Since(began).Seconds()
	after, stillCPU := CPUSeconds(pids)
	sum := &tallies[0]
	for i := range tallies[1:] {
		t := &tallies[i+1]
		sum.times.Merge(t.times)
		sum.failed += t.failed
		sum.unknown += t.unknown
		if t.last != nil {
			sum.last = t.last
		}
	}
	ops := sum.times.TotalCount()
	if ops == 0 && sum.last != nil {
		return nil, sum.last
	}
	millis := func(micros int64) float64 { return float64(micros) / 1000 }
	r := &Report{Format: 1, Ops: ops, Rate: float64(ops) / took, P50: millis(sum.times.ValueAtPercentile(50)),
		P99: millis(sum.times.ValueAtPercentile(99)), P999: millis(sum.times.ValueAtPercentile(99.9)),
		Min: millis(sum.times.Min()), Max: millis(sum.times.Max()), Spread: sum.times.StdDev() / 1000, Errors: sum.failed, Unknown: sum.unknown}
	if sum.last != nil {
		r.LastError = sum.last.Error()
	}
	if haveCPU && stillCPU && ops > 0 {
		used := (after - cpu) / (float64(ops) / 1000)
		r.CPU = &used
	}
	return r, nil
}

// fill puts all keys, many at once.
func (b *Bench) fill(ctx context.Context, c Store) error {
	l := records.NewLoader(c.Put, records.PutTimeout)
	for k := range b.Keys {
		if !l.Begin(ctx, int64(k+1), records.Pair{Put: kv.Put{Key: b.key(k), Value: b.value()}}) {
			break
		}
	}
	_, _, err := l.Wait()
	return err
}

func (b *Bench) key(k int) []byte { return fmt.Appendf(nil, "%s%010d", b.Prefix, k) }

// value returns new random bytes, so that no layer gains by compressing them.
func (b *Bench) value() []byte {
	value := make([]byte, 0, b.Value+7)
	for len(value) < b.Value {
		value = binary.LittleEndian.AppendUint64(value, rand.Uint64())
	}
	return value[:b.Value]
}

// call is one caller. With a rate it does the operations i, i+callers, … of a
// schedule that all callers share.
func (b *Bench) call(ctx context.Context, c Store, i int, began, end time.Time, t *tally) {
	random := rand.New(rand.NewPCG(uint64(i), 1))
	for k := i; ctx.Err() == nil; k += b.Callers {
		start := time.Now()
		if b.Rate > 0 {
			start = began.Add(time.Duration(float64(k) / b.Rate * float64(time.Second)))
			if !async.Sleep(ctx, time.Until(start)) {
				return
			}
		}
		if k > 0 && !start.Before(end) { // a run without any operation would hide that all are refused
			return
		}
		key := b.key(random.IntN(b.Keys))
		var err error
		if b.Workload == "get" || b.Workload == "mixed" && random.IntN(2) == 0 {
			_, _, err = c.Get(ctx, key)
		} else {
			_, _, err = c.Put(ctx, kv.Put{Key: key, Value: b.value()})
		}
		t.note(time.Since(start), err)
	}
}
