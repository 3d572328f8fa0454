package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// run has callers do operations until op says that there are no more.
func (c *cluster) run(callers int, op func(caller, n int) kv.Op) (rate float64, longest time.Duration) {
	cl, err := client.Open(client.Options{Genesis: c.genesis, Key: c.key, Timeout: time.Minute})
	if err != nil {
		c.t.Fatal(err)
	}
	defer cl.Close()
	var all sync.WaitGroup
	counts, slowest := make([]int, callers), make([]time.Duration, callers)
	began := time.Now()
	for i := range callers {
		all.Go(func() {
			for o := op(i, 0); o != nil; o = op(i, counts[i]) {
				sent := time.Now()
				if _, err := cl.Do(context.Background(), o.Encode()); err != nil {
					c.t.Error(err)
					return
				}
				counts[i]++
				slowest[i] = max(slowest[i], time.Since(sent))
			}
		})
	}
	all.Wait()
	sum := 0
	for _, n := range counts {
		sum += n
	}
	return float64(sum) / time.Since(began).Seconds(), slices.Max(slowest)
}

// writes puts values of 100 bytes under 10,000 keys until stop: most in a second at
// most, or as many as can be if that is 0.
func (c *cluster) writes(callers int, most float64, stop <-chan struct{}) (rate float64, longest time.Duration) {
	value, began := make([]byte, 100), time.Now()
	return c.run(callers, func(caller, n int) kv.Op {
		wait := time.Duration(0)
		if most > 0 {
			wait = time.Until(began.Add(time.Duration(float64(n*callers+caller) / most * float64(time.Second))))
		}
		select {
		case <-stop:
			return nil
		case <-time.After(wait):
			return kv.Put{Key: fmt.Appendf(nil, "small%d", (n*callers+caller)*7919%10_000), Value: value}
		}
	})
}

// fill puts values of 4 KiB, 64 in a transaction.
func (c *cluster) fill(rows int, fill byte) {
	value := slices.Repeat([]byte{fill}, 4<<10)
	c.run(8, func(caller, n int) kv.Op {
		var op kv.Txn
		for i := (n*8 + caller) * 64; i < min((n*8+caller+1)*64, rows); i++ {
			op.Then = append(op.Then, kv.Put{Key: fmt.Appendf(nil, "large%d", i), Value: value})
		}
		if op.Then == nil {
			return nil
		}
		return op
	})
}

// BenchmarkTransfer wipes the folder of one of four nodes, which has a state of
// STATE MiB (100), while others write as much as LOAD percent (70) of what they can;
// then it lets it miss 10,000 keys. Kept is the share of the writes before that the
// clients still make until it votes again.
func BenchmarkTransfer(b *testing.B) {
	size, err := strconv.Atoi(os.Getenv("STATE"))
	if err != nil {
		size = 100
	}
	load, err := strconv.Atoi(os.Getenv("LOAD"))
	if err != nil {
		load = 70
	}
	for b.Loop() {
		c := newCluster(b, 4, func(g *client.Genesis) { g.Renewal = true })
		c.start(0, 1, 2, 3)
		c.fill(size<<8, 1)
		most := 0.0
		calm := func() float64 {
			stop := make(chan struct{})
			time.AfterFunc(40*time.Second, func() { close(stop) })
			rate, _ := c.writes(64, most, stop)
			return rate
		}
		before := calm()
		if b.ReportMetric(before, "writes/s-most"); load < 100 {
			most = before * float64(load) / 100
			before = calm()
		}
		b.ReportMetric(before, "writes/s-before")
		for _, what := range []string{"wiped", "behind"} {
			c.stop(3)
			if what == "behind" {
				c.fill(10_000, 2)
			}
			stop, began := make(chan struct{}), time.Now()
			var with float64
			var longest time.Duration
			var done sync.WaitGroup
			done.Go(func() { with, longest = c.writes(64, most, stop) })
			if what == "wiped" {
				for _, dir := range []string{dirLog, dirRows} {
					if err := os.RemoveAll(filepath.Join(c.dirs[3], dir)); err != nil {
						b.Fatal(err)
					}
				}
				if err := Join(b.Context(), Options{Dir: c.dirs[3]}); err != nil {
					b.Fatal(err)
				}
			}
			c.start(3)
			c.until(3, "voting", func(r message.Report, s host.TransferStats) bool {
				at, _ := c.standing(0)
				return s.Installed > 0 && r.State == "" && r.Executed+32 >= at.Executed // else it only has an older state
			})
			b.ReportMetric(time.Since(began).Seconds(), "s-"+what)
			close(stop)
			done.Wait()
			_, s := c.standing(3)
			b.ReportMetric(float64(s.Bytes)/1e6, "MB-"+what)
			b.ReportMetric(float64(s.Looked), "compared-"+what)
			b.ReportMetric(with, "writes/s-"+what)
			b.ReportMetric(longest.Seconds(), "longest-s-"+what)
			b.ReportMetric(with/before, "kept-"+what)
			before = calm()
			b.ReportMetric(before, "writes/s-after-"+what)
		}
		c.stop(0, 1, 2, 3)
	}
}

// BenchmarkCheckpoints compares the writes of 256 callers with checkpoints at
// the default interval, and with an eighth of them. The two take turns, each on a
// new cluster: a machine is never as quick as it was, and what a cluster has
// written costs it later.
func BenchmarkCheckpoints(b *testing.B) {
	rare := func(g *client.Genesis) {
		p := message.Defaults()
		p.Interval, p.Log = 8*p.Interval, 8*p.Log
		g.Params = files.NewGenesisParams(p)
	}
	writes := [2]float64{}
	for b.Loop() {
		for i, options := range [][]func(*client.Genesis){nil, {rare}} {
			c := newCluster(b, 4, options...)
			c.start(0, 1, 2, 3)
			stop := make(chan struct{})
			time.AfterFunc(20*time.Second, func() { close(stop) })
			rate, _ := c.writes(256, 0, stop)
			writes[i] += rate
			c.stop(0, 1, 2, 3)
		}
	}
	b.ReportMetric(writes[0]/float64(b.N), "writes/s")
	b.ReportMetric(writes[0]/writes[1], "of-rare")
}
