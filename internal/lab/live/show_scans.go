package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

const (
	scanners   = 16
	scanWarmUp = 2 * time.Second
	lightRate  = 50 // calls a second
)

// scanPath is one way in which scans reach the replicas.
type scanPath struct {
	name         string
	ordered      bool
	coordinators []int
}

var scanPaths = []scanPath{{name: "unordered"}, {name: "ordered", ordered: true}, {name: "coordinator", coordinators: []int{1}}}

// scan returns an operation that counts, sorts or filters all keys.
func (p scanPath) scan(n int) kv.Op {
	all := kv.Prefix([]byte("scan/"))
	op := []kv.Range{{Interval: all, CountOnly: true}, {Interval: all, SortBy: kv.TargetMod, Descending: true, Limit: 10}, {Interval: all, MinMod: 1 << 40}}[n%3]
	if p.ordered { // a transaction that could write is always ordered
		return kv.Txn{Then: []kv.Op{op}, Else: []kv.Op{kv.Put{Key: []byte("unused")}}}
	}
	return op
}

// scans measures one client key's latency while another key scans on each path in turn.
func (s *show) scans(ctx context.Context, c *testbed.Cluster) (figures string, _ error) {
	light, err := client.Open(client.Options{Dir: c.Dir, Timeout: patience})
	if err != nil {
		return "", err
	}
	defer light.Close()
	const perTxn = 100
	_, err = closedLoop(ctx, 16, func(n int) bool { return n*perTxn < s.keys }, func(n int) error {
		var puts kv.Txn
		for i := n * perTxn; i < min((n+1)*perTxn, s.keys); i++ {
			puts.Then = append(puts.Then, kv.Put{Key: fmt.Appendf(nil, "scan/%08d", i), Value: randomBytes(16)})
		}
		_, _, err := light.Keyspace("scanned").Txn(ctx, puts)
		return err
	})
	if err != nil {
		return "", err
	}
	async.Sleep(ctx, scanWarmUp) // for the checkpoint
	for _, path := range scanPaths {
		line, err := s.besideScans(ctx, c, light, path)
		if err != nil {
			return figures, fmt.Errorf("beside %s scans: %w", path.name, err)
		}
		figures += line
	}
	return figures, nil
}

func (s *show) besideScans(ctx context.Context, c *testbed.Cluster, light *client.Client, path scanPath) (string, error) {
	heavy, err := client.Open(client.Options{Dir: filepath.Join(c.Dir, "client-1"), Keyspace: "scanned", Coordinators: path.coordinators, Timeout: patience})
	if err != nil {
		return "", err
	}
	defer heavy.Close()
	viewsBefore, err := c.Metric(ctx, viewsLeft)
	if err != nil {
		return "", err
	}
	var done atomic.Int64
	var failed, unprofiled error
	var running sync.WaitGroup
	end := time.Now().Add(scanWarmUp + s.time)
	running.Go(func() {
		_, failed = closedLoop(ctx, scanners, func(int) bool { return time.Now().Before(end) }, func(n int) error {
			_, err := heavy.Execute(ctx, path.scan(n))
			if time.Now().Before(end) {
				done.Add(1)
			}
			return err
		})
	})
	if s.profiles != "" {
		running.Go(func() { unprofiled = saveProfiles(ctx, c, s.profiles, path.name, s.time) })
	}
	onset, took, err := lightCalls(ctx, light, s.time)
	running.Wait()
	views, noMetric := c.Metric(ctx, viewsLeft)
	if err := errors.Join(err, failed, unprofiled, noMetric); err != nil {
		return "", err
	}
	return fmt.Sprintf("scans path=%s keys=%d p50_ms=%d p99_ms=%d max_ms=%d onset_max_ms=%d scans_per_s=%.1f view_changes=%.0f\n",
		path.name, s.keys, took[len(took)/2].Milliseconds(), took[len(took)*99/100].Milliseconds(), slices.Max(took).Milliseconds(),
		onset.Milliseconds(), float64(done.Load())/(scanWarmUp+s.time).Seconds(), views-viewsBefore), nil
}

// lightCalls puts and gets in turn, on a schedule, so that a stall counts for every call that it
// delays. It returns the longest latency of the warm-up, and the later ones in ascending order.
func lightCalls(ctx context.Context, c *client.Client, during time.Duration) (onset time.Duration, took []time.Duration, _ error) {
	warm := time.Now().Add(scanWarmUp)
	stop := openLoop(ctx, lightRate, func(n int) (err error) {
		if n%2 == 0 {
			_, _, err = c.Put(ctx, kv.Put{Key: itemKey(n), Value: []byte("light")})
		} else {
			_, _, err = c.Get(ctx, itemKey(0))
		}
		return err
	})
	async.Sleep(ctx, scanWarmUp+during)
	timings, err := stop()
	for _, t := range timings {
		if latency := t.ended.Sub(t.due); t.due.Before(warm) {
			onset = max(onset, latency)
		} else {
			took = append(took, latency)
		}
	}
	slices.Sort(took)
	if len(took) == 0 {
		err = cmp.Or(err, ctx.Err(), errors.New("no call began after the warm-up; raise --time"))
	}
	return onset, took, err
}
