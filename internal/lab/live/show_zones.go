package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

// topology is four zones with one node each. Node 0 is the primary.
type topology struct {
	name   string
	millis [4]int // one way from each zone to every zone before it
}

var topologies = []topology{
	{"20", [4]int{0, 20, 20, 20}}, {"80", [4]int{0, 80, 80, 80}}, {"150", [4]int{0, 150, 150, 150}}, {"20/80/150", [4]int{0, 20, 80, 150}},
}

func (t topology) delay(a, b int) time.Duration {
	if a == b {
		return 0
	}
	return time.Duration(t.millis[max(a, b)]) * time.Millisecond
}

// zones runs all topologies at once, because they mostly wait.
func (s *show) zones(ctx context.Context) (string, error) {
	figures, errs := make([]string, len(topologies)), make([]error, len(topologies))
	var running sync.WaitGroup
	for i, t := range topologies {
		running.Go(func() {
			errs[i] = setup{binary: s.binary, nodes: len(t.millis), proxies: true, flags: []string{"--zones", "a,b,c,d"}}.run(ctx, func(c *testbed.Cluster) (err error) {
				figures[i], err = s.inZones(ctx, c, t)
				return err
			})
		})
	}
	running.Wait()
	return strings.Join(figures, ""), errors.Join(errs...)
}

func (s *show) inZones(ctx context.Context, c *testbed.Cluster, t topology) (figures string, _ error) {
	for from, row := range c.Links {
		for to, link := range row {
			link.Latency.Store(int64(t.delay(from, to)))
		}
	}
	if err := c.Up(ctx); err != nil {
		return "", err
	}
	// Wait for the first checkpoint, before which there are no proofs.
	if _, err := c.Tagma(ctx, nil, "get", "key", "--verified", "--receipt", filepath.Join(c.Dir, "receipt"), "--timeout", "1m"); err != nil {
		return "", err
	}
	for zone := range t.millis {
		line, err := t.measure(ctx, c, zone, s.time/time.Duration(len(t.millis)))
		if figures += line; err != nil {
			return figures, err
		}
	}
	changes, err := c.Metric(ctx, viewsLeft)
	figures += fmt.Sprintf("zones one_way_ms=%s time=%s view_changes=%.0f\n", t.name, s.time, changes)
	return figures, cmp.Or(err, c.Require(changes == 0, "delays of %s ms changed the view", t.name))
}

// measure runs one caller in a zone, and reports its median latencies.
func (t topology) measure(ctx context.Context, c *testbed.Cluster, zone int, d time.Duration) (string, error) {
	o := client.Options{Dir: c.Dir, Timeout: time.Minute, Addresses: c.Links.Addresses(zone)}
	writer, err := client.Open(o)
	if err != nil {
		return "", err
	}
	defer writer.Close()
	reader, err := client.Open(o) // the writer would refuse proofs that lack its own last write
	if err != nil {
		return "", err
	}
	defer reader.Close()
	key := []byte("key")
	operations := []func() error{
		func() error { _, _, err := writer.Put(ctx, kv.Put{Key: key, Value: make([]byte, 128)}); return err },
		func() error { _, _, err := writer.Get(ctx, key); return err },
		func() error { _, _, _, err := reader.GetVerified(ctx, key, client.VerifyOptions{}); return err },
	}
	times := make([][]time.Duration, len(operations))
	for end := time.Now().Add(d); len(times[0]) < 3 || time.Now().Before(end); {
		for i, do := range operations {
			async.Sleep(ctx, 50*time.Millisecond)
			began := time.Now()
			if err := cmp.Or(ctx.Err(), do()); err != nil {
				return "", err
			}
			times[i] = append(times[i], time.Since(began))
		}
	}
	median := func(i int) float64 { slices.Sort(times[i]); return 1000 * times[i][len(times[i])/2].Seconds() }
	return fmt.Sprintf("zones one_way_ms=%s client_zone=%c write_ms=%.1f five_delays_ms=%d quorum_read_ms=%.1f verified_read_ms=%.2f quorum_over_verified=%.0f\n",
		t.name, 'a'+zone, median(0), 5*slices.Max(t.millis[:]), median(1), median(2), median(1)/median(2)), nil
}
