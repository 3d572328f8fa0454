//go:build scaleout

package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// growingTable is a table on real nodes, with what was written to it.
type growingTable struct {
	*testing.T
	*client.Table
	ctx     context.Context
	records atomic.Int64 // acknowledged, from record/0 on
	counts  atomic.Int64 // acknowledged increments
}

func (g *growingTable) must(err error) {
	g.Helper()
	if err != nil {
		g.Fatal(err)
	}
}

// repeat runs a step a few times a second, until the returned function is called.
func (g *growingTable) repeat(step func() error) (stop func()) {
	done, ticker := make(chan struct{}), time.NewTicker(50*time.Millisecond)
	var running sync.WaitGroup
	running.Go(func() {
		for {
			if err := step(); err != nil {
				g.Error(err)
				return
			}
			select {
			case <-ticker.C:
			case <-done:
				return
			}
		}
	})
	stop = sync.OnceFunc(func() { close(done); running.Wait(); ticker.Stop() })
	g.Cleanup(stop)
	return stop
}

func recordKey(i int64) []byte { return fmt.Appendf(nil, "record%05d", i) }

func (g *growingTable) write(size int) error {
	_, _, err := g.Put(g.ctx, kv.Put{Key: recordKey(g.records.Load()), Value: make([]byte, size)})
	g.records.Add(1)
	return err
}

var counterKey = []byte("counter")

func (g *growingTable) increment() error {
	pair, _, err := g.Get(g.ctx, counterKey)
	if err != nil {
		return err
	}
	n, _ := strconv.Atoi(string(pair.Value))
	reply, _, err := g.Txn(g.ctx, kv.Txn{Compares: []kv.Compare{kv.ModIs(counterKey, pair.Mod)}, Then: []kv.Op{kv.Put{Key: counterKey, Value: fmt.Append(nil, n+1)}}})
	if reply.Succeeded {
		g.counts.Add(1)
	}
	return err
}

// scan requires each record once and in order, at least those that were acknowledged before.
func (g *growingTable) scan() error {
	want := g.records.Load()
	var keys []string
	err := g.Pages(g.ctx, kv.Range{Interval: kv.Prefix([]byte("record")), KeysOnly: true}, func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			keys = append(keys, string(pair.Key))
		}
		return nil
	})
	for i := int64(0); err == nil && i < want; i++ {
		if i >= int64(len(keys)) || keys[i] != string(recordKey(i)) {
			return fmt.Errorf("a scan of %d records finds %q", want, keys)
		}
	}
	return err
}

// versionLog is what a watch has seen.
type versionLog struct {
	mu       sync.Mutex
	versions map[string][]int64 // by key; 0 is a deletion
	err      error
}

func (g *growingTable) watch(t *client.Table) *versionLog {
	w := &versionLog{versions: map[string][]int64{}}
	changes := t.Watch(g.ctx, kv.Interval{Key: []byte{0}, End: []byte{0}}, client.TableWatchOptions{})
	go func() {
		for r, err := range changes {
			w.mu.Lock()
			w.err = err
			for _, e := range r.Events {
				w.versions[string(e.KV.Key)] = append(w.versions[string(e.KV.Key)], e.KV.Version)
			}
			w.mu.Unlock()
		}
	}()
	return w
}

func TestShardSplitsUnderLoad(t *testing.T) {
	t.Parallel()
	params, genesis := message.Defaults(), testcluster.Genesis(4)
	params.Quiet = 10
	genesis.Params = files.NewGenesisParams(params)
	cluster := testcluster.Start(t, genesis, node.Options{})
	operator := testcluster.Admin(t, cluster.Options)
	cluster.Submit(operator, &directory.Configure{Name: "rebalance", Value: "on"})
	cluster.Submit(operator, &directory.Configure{Name: directory.ShardBytesName, Value: "256KiB"})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	c := testcluster.Connect(t, cluster.Options)
	table, err := c.CreateTable(ctx, "t", client.TableOptions{TableLayout: client.TableLayout{RouteSeparator: "/"}})
	g := &growingTable{T: t, Table: table, ctx: ctx}
	g.must(err)
	separately := func() *client.Table { // it learns of splits by itself
		table, err := testcluster.Connect(t, cluster.Options).TableVerified(ctx, "t", client.VerifyOptions{})
		g.must(err)
		return table
	}
	watcher, leased := g.watch(separately()), []byte("ann/cart")
	route, err := separately().Route(kv.Key(leased))
	g.must(err)
	lease, err := route.Grant(ctx, 600)
	g.must(err)
	_, _, err = route.Put(ctx, kv.Put{Key: leased, Lease: lease.ID})
	g.must(err)
	renew := func() error { _, err := route.Execute(ctx, kv.KeepAlive{ID: lease.ID}); return err }
	payer := separately()
	pay := func() error { return transfer(ctx, payer, accountKey(0), accountKey(1+rand.IntN(bankAccounts))) }
	g.must(pay())
	before, err := separately().Snapshot(ctx)
	g.must(err)
	stops := []func(){g.repeat(g.increment), g.repeat(g.increment), g.repeat(g.scan), g.repeat(renew), g.repeat(pay)}

	observer, shards := separately(), 1
	for round := range 2 {
		for range 20 << (2 * round) {
			g.must(g.write(16 << 10))
		}
		stop := g.repeat(func() error { return g.write(1) })
		testcluster.Await(t, func() error {
			now, err := observer.Shards(ctx)
			if err != nil || len(now) < 2*shards {
				return fmt.Errorf("the shards are %v (%v)", now, err)
			}
			shards = len(now)
			return nil
		})
		stop()
	}
	for _, stop := range stops {
		stop()
	}
	g.must(g.scan())
	if pair, _, err := before.Get(ctx, accountKey(0)); string(pair.Value) != "-1" || sumOf(t, before.Pages) != 0 || sumOf(t, g.Pages) != 0 {
		t.Errorf("the transfers do not add up, or a snapshot from before the splits has %q (%v)", pair.Value, err)
	}
	g.checkReceipt(separately(), cluster.Genesis)
	g.checkWatch(watcher, func() { _, err = route.Revoke(ctx, lease.ID); g.must(err) })
	g.must(c.DeleteTable(ctx, "t"))
	if _, _, err := route.Get(ctx, leased); !errors.Is(err, client.ErrNoTable) {
		t.Errorf("a read of the deleted table: %v", err)
	}
}

// checkReceipt proves an absence through a handle that has yet to meet the pointers.
func (g *growingTable) checkReceipt(fresh *client.Table, genesis *client.Genesis) {
	route, err := fresh.Route(kv.Key([]byte("absent")))
	g.must(err)
	_, _, v, err := route.GetVerified(g.ctx, []byte("absent"), client.VerifyOptions{Receipt: true})
	g.must(err)
	r, err := client.VerifyReceipt(genesis, v.Receipt, nil)
	if g.must(err); r.Reply.Count != 0 || r.Table.ID != g.ID() || len(r.Table.Shard) < len("0/0") {
		g.Errorf("the receipt proves %+v of %+v", r.Reply, r.Table)
	}
}

func (g *growingTable) checkWatch(w *versionLog, endLease func()) {
	counter, _, err := g.Get(g.ctx, counterKey)
	if g.must(err); string(counter.Value) != fmt.Sprint(g.counts.Load()) || counter.Version != g.counts.Load() {
		g.Errorf("after %d increments, the counter is %s at version %d", g.counts.Load(), counter.Value, counter.Version)
	}
	endLease()
	want := map[string][]int64{"ann/cart": {1, 0}}
	for i := range g.records.Load() {
		want[string(recordKey(i))] = []int64{1}
	}
	for i := range counter.Version {
		want[string(counterKey)] = append(want[string(counterKey)], i+1)
	}
	testcluster.Await(g, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		g.must(w.err)
		for key, versions := range want {
			if !slices.Equal(w.versions[key], versions) {
				return fmt.Errorf("the watch has seen the versions %v of %s, not %v", w.versions[key], key, versions)
			}
		}
		return nil
	})
}
