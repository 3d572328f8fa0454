package dynamo_test

import (
	"bytes"
	"cmp"
	"fmt"
	"math/bits"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/dynamo"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

const (
	itemsPerShard = 16
	accessKeys    = 4
	// pageShards is the most shards that a page of a task reads.
	pageShards = 16
	// rangeReads is what a range in one shard counts, because its message has a second operation.
	rangeReads = 2
)

// work is what one node has answered: ordered requests, and single reads or any other message.
type work struct{ requests, reads int }

func (w work) most(other work) work {
	return work{max(w.requests, other.requests), max(w.reads, other.reads)}
}

// workCounter counts at the nodes what some client keys make them do.
type workCounter struct {
	keys []auth.PublicKey

	mu     sync.Mutex
	byNode [4]work
	seen   map[requestAt]bool // a request may get a tentative reply and a final one
}

type requestAt struct {
	seat    int
	session message.SessionID
	number  uint64
}

// take returns the work of the busiest node since the last call.
func (c *workCounter) take() (most work) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range c.byNode {
		most = most.most(w)
	}
	clear(c.byNode[:])
	return most
}

type countingOutbox struct {
	host.Outbox
	counter *workCounter
	cfg     *message.Config
	seat    int
}

func (c *workCounter) behave(cfg *message.Config, seat int, _ auth.Signer, next host.Outbox, _ func(message.Ticks, func())) (host.Outbox, error) {
	return countingOutbox{next, c, cfg, seat}, nil
}

func (o countingOutbox) ToClient(key auth.PublicKey, f *wire.Frame) {
	defer o.Outbox.ToClient(key, f)
	m, err := message.Decode(o.cfg, f)
	if err != nil || !slices.Contains(o.counter.keys, key) {
		return
	}
	o.counter.mu.Lock()
	defer o.counter.mu.Unlock()
	w := &o.counter.byNode[o.seat]
	if reply, ok := m.Reply(); ok {
		if request := (requestAt{o.seat, reply.Session, reply.Number}); !o.counter.seen[request] {
			o.counter.seen[request] = true
			w.requests++
		}
		return
	}
	w.reads++
	if answer, ok := m.ReadAnswer(); ok && len(answer.Items) > 1 {
		w.reads += len(answer.Items) - 1
	}
}

// grownTable is a table that has split into equally full shards, with a gateway whose work is counted.
type grownTable struct {
	*gateway
	admin   *admin.Conn
	counter workCounter
	ids     [][]string // of the items, by shard
}

func TestWorkOfACallDoesNotDependOnTheShards(t *testing.T) {
	for _, shards := range []int{4, 64, 1024} {
		t.Run(strconv.Itoa(shards), func(t *testing.T) {
			if shards > 4 {
				testenv.FullTier(t)
			}
			bubble.Run(t, func(t *testing.T, network *bubble.Network) {
				g := startGrownTable(t, network)
				g.grow(shards)
				g.checkCalls()
				g.maintain()
				g.checkIdleness()
				g.checkSweep()
			})
		})
	}
}

func startGrownTable(t *testing.T, network *bubble.Network) *grownTable {
	genesis := testcluster.Genesis(4)
	genesis.Clients, genesis.Demo, genesis.Settings = make([]string, 1+accessKeys), true, map[string]string{"rebalance": "on"}
	cluster, _ := bubble.Create(t, network, genesis)
	g := &grownTable{counter: workCounter{seen: map[requestAt]bool{}}}
	var clients []*client.Client
	for i := range accessKeys {
		o := cluster.Options
		o.Key = cluster.Key(fmt.Sprint("client-", 1+i))
		g.counter.keys = append(g.counter.keys, auth.NewSigner(o.Key).Public())
		clients = append(clients, testcluster.Connect(t, o))
	}
	for id := range genesis.Nodes {
		cluster.Start(id, node.Options{Behave: g.counter.behave})
	}
	g.gateway = &gateway{world: newWorld(t, cluster)}
	var err error
	g.server, err = dynamo.New(dynamo.Options{Keyspace: g.keyspace, Clients: clients, Tick: tick, Pause: g.onStep})
	g.must(err)
	g.handler = g.server.Handler(func(next http.Handler) http.Handler { return next })
	g.credentials.AccessKeyID, g.credentials.SecretAccessKey = dynamo.Credentials(clients[0])
	return g
}

func (g *grownTable) onStep(step store.Step) {
	g.mu.Lock()
	pause := g.pause
	g.mu.Unlock()
	if pause != nil {
		pause(step)
	}
}

// grow fills a quarter as many roots, lets each split into four, and then writes to each shard through the gateway.
func (g *grownTable) grow(shards int) {
	g.create(shards/4, true)
	g.ids = make([][]string, shards)
	var puts []kv.Put
	for i, s := 0, g.schema(); len(puts) < shards*itemsPerShard; i++ {
		item := attr.Map{"id": attr.String(strconv.Itoa(i)), "filler": attr.String(strings.Repeat("x", 1000))}
		row, err := s.RowOfItem(item)
		g.must(err)
		number, err := strconv.ParseUint(string(row[len("i:"):][:16]), 16, 64)
		g.must(err)
		if shard, _ := bits.Mul64(number, uint64(shards)); len(g.ids[shard]) < itemsPerShard {
			g.ids[shard] = append(g.ids[shard], strconv.Itoa(i))
			puts = append(puts, kv.Put{Key: row, Value: attr.Encode(item)})
		}
	}
	table := g.table()
	g.admin = testcluster.Admin(g, g.operator())
	g.must(cmp.Or(table.PutAll(g.Context(), puts)...))
	g.cluster.Submit(g.admin, &directory.Configure{Name: directory.ShardBytesName, Value: "28KiB"})
	for found, end := 0, time.Now().Add(time.Hour); found != shards; bubble.Advance(5 * time.Second) {
		list, err := table.Shards(g.Context())
		g.must(err)
		if found = len(list); found > shards || time.Now().After(end) {
			g.Fatalf("the table has %d shards", found)
		}
	}
	g.cluster.Submit(g.admin, &directory.Configure{Name: directory.ShardBytesName, Value: "1GiB"})
	for some := range slices.Chunk(g.ids, 64) {
		var writers sync.WaitGroup
		for _, ids := range some {
			writers.Go(func() { g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": %q}}}`, ids[0]) })
		}
		writers.Wait()
	}
}

// expectWork also requires some work, so that a counter that misses it cannot pass.
func (g *grownTable) expectWork(what string, got, bound work) {
	g.Helper()
	g.Logf("%s: %d requests and %d reads", what, got.requests, got.reads)
	if got.most(bound) != bound || got.reads == 0 || (got.requests == 0) != (bound.requests == 0) {
		g.Errorf("%s takes %+v, and the bound is %+v", what, got, bound)
	}
}

// checkCalls makes each call in several parts of the table.
func (g *grownTable) checkCalls() {
	const (
		put   = `{"TableName": "items", "Item": {"id": {"S": %[1]q}, "colour": {"S": %[1]q}}}`
		key   = `{"id": {"S": %[1]q}}`
		query = `{"TableName": "items", "ExpressionAttributeValues": {":v": {"S": %[1]q}}, "KeyConditionExpression": `
	)
	surveyed := g.directoryVersion()
	g.do("Query", query+`"colour = :v", "IndexName": "colours"}`, "none") // a gateway reads the generations of all shards once
	for _, c := range []struct {
		name, operation, body string // the body has the IDs of two items
		bound                 work
	}{
		{"GetItem", "GetItem", `{"TableName": "items", "Key": ` + key + `}`, work{0, 1}},
		{"Query", "Query", query + `"id = :v"}`, work{0, rangeReads}},
		{"a Scan page of 40 items", "Scan", `{"TableName": "items", "Limit": 40, "ExclusiveStartKey": ` + key + `}`, work{0, 10 * rangeReads}},
		{"PutItem", "PutItem", `{"TableName": "items", "Item": ` + key + `}`, work{4, 6}}, // with a fence, if the first write has met a split
		{"PutItem with an index", "PutItem", put, work{2, 3}},
		{"Query of an index", "Query", query + `"colour = :v", "IndexName": "colours"}`, work{0, rangeReads + 3}}, // with the directory's version
		{"a transaction", "TransactWriteItems", `{"ClientRequestToken": "t%[1]s", "TransactItems": [{"Put": ` + put + `},
			{"Put": {"TableName": "items", "Item": {"id": {"S": %[2]q}}}}]}`, work{3, 6}},
	} {
		var most work
		for i := range 8 {
			g.do("DescribeTimeToLive", itemsTable) // begins a new term of the cached schema
			bubble.Advance(time.Second)            // for the locks of the last call to end
			version := g.directoryVersion()
			g.counter.take()
			shard := i * len(g.ids) / 8
			g.do(c.operation, c.body, g.ids[shard][1+i], g.ids[len(g.ids)-1-shard][0])
			bubble.Advance(tick) // for the slowest node
			got := g.counter.take()
			// After a change of the directory, the readers of indexes share one more reading of the generations.
			if strings.Contains(c.body, "IndexName") && got.reads > c.bound.reads && g.directoryVersion() != surveyed {
				g.expectWork("the generations", got, work{0, c.bound.reads + len(g.ids) + 1})
				surveyed = version
				continue
			}
			most = most.most(got)
		}
		g.expectWork(c.name, most, c.bound)
	}
}

func (g *grownTable) directoryVersion() uint64 {
	s, err := g.admin.Directory(g.Context())
	g.must(err)
	return s.Version
}

// checkIdleness counts until the tokens have been swept, which is the only work of an idle gateway, and then between two sweeps.
func (g *grownTable) checkIdleness() {
	_, position := schema.Task("tokens")
	var most work
	for table, ticks, ended := g.table(), time.Tick(tick), false; !ended; {
		<-ticks
		most = most.most(g.counter.take())
		pair, _, err := table.Get(g.Context(), position)
		g.must(err)
		ended = bytes.Contains(pair.Value, []byte("ended"))
	}
	g.expectWork("a tick of an idle gateway that sweeps tokens", most, work{2, pageShards*rangeReads + 10})
	bubble.Advance(tick)
	g.counter.take()
	bubble.Advance(100 * tick)
	g.expectWork("100 ticks of an idle gateway", g.counter.take(), work{0, 11 * (rangeReads + 1)}) // each round lists and visits
}

// checkSweep counts from the end of one page to the end of the next, for a whole pass that looks for expired items.
func (g *grownTable) checkSweep() {
	first := g.breakAt(1, store.AfterSweep)
	g.do("UpdateTimeToLive", enableTTL)
	first.await()
	g.awaitSettled()
	var most work
	for at, pages := first, 0; pages <= len(g.ids)/pageShards; pages++ {
		next := g.breakAt(1, store.AfterSweep)
		bubble.Advance(tick) // for the slowest node
		g.counter.take()
		at.resume()
		next.await()
		most, at = most.most(g.counter.take()), next
	}
	g.expectWork("a step of a sweep", most, work{2, pageShards*rangeReads + 24}) // the pause between two passes has three rounds
}
