package dynamo_test

import (
	"crypto/rand"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node"
)

func (g *gateway) counterValue(name string) float64 {
	g.Helper()
	registry := prometheus.NewRegistry()
	registry.MustRegister(g.server.Metrics())
	families, err := registry.Gather()
	g.must(err)
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	g.Fatalf("there is no metric %s", name)
	return 0
}

func TestNinthStreamEvictsTheOldest(t *testing.T) {
	testenv.FullTier(t)
	inVirtualTime(t, func(_ *testing.T, g *gateway) {
		g.maintain()
		streams := []consumer{g.createStreamed(1, bothImages)}
		for len(streams) < 9 {
			if n := g.counterValue("tagma_dynamodb_evicted_streams_total"); n != 0 {
				g.Fatalf("%v of %d streams were evicted", n, len(streams))
			}
			g.switchStream(disableStream)
			streams = append(streams, g.switchStream(enableStream))
		}
		bubble.Advance(20 * tick) // for a visit, which must keep the others
		g.askStreams(notFound, "DescribeStream", `{"StreamArn": %q}`, streams[0].arn)
		listed := g.askStreams("", "ListStreams", `{}`).Streams
		if n := g.counterValue("tagma_dynamodb_evicted_streams_total"); n != 1 || len(listed) != 8 || listed[0].StreamArn != streams[1].arn {
			g.Errorf("%v streams were evicted, and these are left: %v", n, listed)
		}
	})
}

// Until the end is stored, a reader cannot know which writes are before it.
func TestReadersWaitWhileAStreamIsDisabled(t *testing.T) {
	inVirtualTime(t, func(_ *testing.T, g *gateway) {
		c := g.createStreamed(1, bothImages)
		g.put("a", "red")
		g.maintain()
		held := g.breakAt(1, store.AfterWork)
		g.do("UpdateTable", disableStream)
		held.await()
		g.put("a", "late")
		early, next := c.drain(c.seek("", c.shards()[0].ShardID, "TRIM_HORIZON", ""), 1000)
		held.resume()
		g.awaitActive()
		rest, _ := c.drain(next, 1000)
		g.expectRecords(append(early, rest...), "INSERT a >red")
	})
}

func TestHistoryIsHeldOnlyIfTheCreatorWithAStreamWins(t *testing.T) {
	inVirtualTime(t, func(_ *testing.T, first *gateway) {
		for range 6 {
			w := newWorld(first.TB, first.cluster)
			_, err := w.client.ControlPlane().CreateOrdered(w.Context(), "items", 1)
			w.must(err)
			var creators sync.WaitGroup
			for _, enabled := range []bool{true, false} {
				g := w.gateway()
				creators.Go(func() {
					g.try("CreateTable", `{"TableName": "items", "BillingMode": "PAY_PER_REQUEST", "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
						"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}], "StreamSpecification": {"StreamEnabled": %t, "StreamViewType": "KEYS_ONLY"}}`, enabled)
				})
			}
			creators.Wait()
			w.expectHeld(time.Duration(len(w.schema().Streams)) * store.StreamRetention)
		}
	})
}

// The nodes count only the reads that come with the poller's own key, which are those that they charge to its share.
func TestEachPollIsBoundedAndChargedToItsKey(t *testing.T) {
	testenv.FullTier(t)
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		g := startGrownTable(t, network)
		c := g.createStreamed(1, bothImages)
		g.splitTo(4, "red")
		shards := c.shards()
		leaves := (len(shards) + 1) / 2
		root, leaf := c.seek("", shards[0].ShardID, "TRIM_HORIZON", ""), c.seek("", shards[len(shards)-1].ShardID, "LATEST", "")
		const locating = 3 // the schema, its generation and the shard's lineage
		poll := func(name, iterator, code string, least, most int) {
			bubble.Advance(2 * tick) // for the schema to be read again
			g.counter.take()
			c.askStreams(code, "GetRecords", `{"ShardIterator": %q}`, iterator)
			bubble.Advance(tick) // for the slowest node
			total := g.counter.takeTotal()
			g.Logf("%s: %+v at all nodes, with %d leaves", name, total, leaves)
			if total.requests != 0 || total.reads < least || total.reads > most*len(g.counter.byNode) {
				g.Errorf("%s takes %+v, want from %d reads to %d at each node", name, total, least, most)
			}
		}
		poll("a closed shard", root, "", leaves, locating+2*leaves)
		poll("the future of a closed shard", forge(root, 1<<62), "", 1, locating)
		poll("the future of an open shard", forge(leaf, 1<<62), "", 1, locating)
		poll("before a shard's beginning", forge(leaf, 1), invalid, 1, locating)
		list, err := g.table().Shards(g.Context())
		g.must(err)
		g.compact(list[0].Keyspace)
		poll("beyond the history", root, trimmed, 1, locating+3)
	})
}

// takeTotal is take for all nodes together.
func (c *workCounter) takeTotal() (total work) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range c.byNode {
		total.requests += w.requests
		total.reads += w.reads
	}
	clear(c.byNode[:])
	return total
}

// BenchmarkConsumerBesideHostilePollers measures a write and the read of its record, while 64 callers read the first
// page of a long history again and again. With the pollers' own key, the consumer has no share of its own.
func BenchmarkConsumerBesideHostilePollers(b *testing.B) {
	genesis := testcluster.Genesis(4)
	genesis.Clients = make([]string, 2)
	cluster := testcluster.Start(b, genesis, node.Options{})
	options := cluster.Options
	options.Key = cluster.Key("client-1")
	hostile := newWorld(b, cluster).gatewayFor(options).createStreamed(1, "KEYS_ONLY")
	hostile.fill("a", 400, 8000)
	far := hostile.seek("", hostile.shards()[0].ShardID, "TRIM_HORIZON", "")
	for _, c := range []struct {
		name    string
		pollers int
		sameKey bool
	}{{"alone", 0, false}, {"own key", 64, false}, {"pollers' key", 64, true}} {
		b.Run(c.name, func(b *testing.B) {
			w := newWorld(b, cluster)
			g := w.gateway()
			if c.sameKey {
				g = w.gatewayFor(options)
			}
			honest := g.createStreamed(1, bothImages)
			iterator := honest.seek("", honest.shards()[0].ShardID, "LATEST", "")
			var pollers sync.WaitGroup
			var over atomic.Bool
			var pages atomic.Int64
			for i := range c.pollers {
				pollers.Go(func() {
					for !over.Load() {
						hostile.try(getRecords, `{"ShardIterator": %q}`, forge(far, uint64(2+i)))
						pages.Add(1)
					}
				})
			}
			testcluster.Until(b, "the pollers have had their first pages", func() bool { return pages.Load() >= int64(c.pollers) })
			pages.Store(0)
			var delays []time.Duration
			for b.Loop() {
				began := time.Now()
				g.put(strconv.Itoa(len(delays)), rand.Text())
				iterator = honest.askStreams("", "GetRecords", `{"ShardIterator": %q}`, iterator).NextShardIterator
				delays = append(delays, time.Since(began))
			}
			b.ReportMetric(float64(pages.Load())/float64(len(delays)), "hostile-pages/op")
			over.Store(true)
			pollers.Wait()
			slices.Sort(delays)
			b.ReportMetric(delays[len(delays)/2].Seconds()*1000, "median-ms")
		})
	}
}
