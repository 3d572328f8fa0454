package dynamo_test

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/dynamo"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

// tick makes a task's lock last 1.5 s, and a table with a TTL be swept every 3 s.
const tick = 100 * time.Millisecond

// world is a keyspace of its own in a cluster, with a table "items" once create is called.
type world struct {
	testing.TB
	cluster  *testcluster.Cluster
	client   *client.Client
	keyspace string
}

func startCluster(t testing.TB, settings map[string]string) *testcluster.Cluster {
	return startClusterWith(t, settings, node.Options{})
}

func startClusterWith(t testing.TB, settings map[string]string, o node.Options) *testcluster.Cluster {
	params, genesis := message.Defaults(), testcluster.Genesis(4)
	params.Quiet = 10
	genesis.Params, genesis.Settings, genesis.Demo = files.NewGenesisParams(params), settings, o.Behave != nil || o.ClockError != nil
	return testcluster.Start(t, genesis, o)
}

// inVirtualTime runs a test whose calls must meet their deadlines, also on a slow machine.
func inVirtualTime(t *testing.T, test func(*testing.T, *gateway)) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		genesis := testcluster.Genesis(4)
		cluster, _ := bubble.Create(t, network, genesis)
		for id := range genesis.Nodes {
			cluster.Start(id, node.Options{})
		}
		test(t, newWorld(t, cluster).gateway())
	})
}

func newWorld(t testing.TB, cluster *testcluster.Cluster) *world {
	keyspace := "d" + rand.Text()[:8]
	return &world{t, cluster, testcluster.Connect(t, cluster.Options).Keyspace(keyspace), keyspace}
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// gateway is a server with one client of its own.
type gateway struct {
	*world
	own         *client.Client
	server      *dynamo.Server
	handler     http.Handler
	credentials aws.Credentials

	mu    sync.Mutex
	pause func(store.Step)
}

func (w *world) gateway() *gateway { return w.gatewayFor(w.cluster.Options) }

func (w *world) gatewayFor(o client.Options) *gateway {
	g, c := &gateway{world: w}, testcluster.Connect(w, o)
	var err error
	g.own = c
	g.server, err = dynamo.New(dynamo.Options{Keyspace: w.keyspace, Clients: []*client.Client{c}, Tick: tick, Pause: func(step store.Step) {
		g.mu.Lock()
		pause := g.pause
		g.mu.Unlock()
		if pause != nil {
			pause(step)
		}
	}})
	w.must(err)
	g.handler = g.server.Handler(func(next http.Handler) http.Handler { return next })
	g.credentials.AccessKeyID, g.credentials.SecretAccessKey = dynamo.Credentials(c)
	return g
}

// maintain runs the background tasks until the test ends, or stop is called. stop does not wait.
func (g *gateway) maintain() (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { g.server.Maintain(ctx) })
	g.Cleanup(func() { stop(); running.Wait() })
	return stop
}

// breakpoint stops a gateway.
type breakpoint struct {
	testing.TB
	reached chan struct{}
	resume  func()
}

// breakAt stops the gateway at the nth of some steps from now on.
func (g *gateway) breakAt(n int, steps ...store.Step) *breakpoint {
	resumed, resume := context.WithCancel(g.Context())
	b := &breakpoint{g, make(chan struct{}), resume}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pause = func(step store.Step) {
		g.mu.Lock()
		if slices.Contains(steps, step) {
			n--
		}
		hit := n == 0 && slices.Contains(steps, step)
		g.mu.Unlock()
		if hit {
			close(b.reached)
			<-resumed.Done()
		}
	}
	return b
}

func (b *breakpoint) await() {
	b.Helper()
	select {
	case <-b.reached:
	case <-time.After(testenv.Patience()):
		b.Fatal("the gateway has not reached the step")
	}
}

// answer has the fields of all operations that the tests look at.
type answer struct {
	Status           int    `json:"-"`
	Raw              []byte `json:"-"`
	Code             string `json:"__type"`
	Message          string
	Item, Attributes attr.JSONMap
	Items            []attr.JSONMap
	Responses        json.RawMessage
	Count            int
	ScannedCount     int
	LastEvaluatedKey json.RawMessage
	UnprocessedKeys  map[string]struct{ Keys []attr.JSONMap }
	UnprocessedItems map[string][]json.RawMessage
	TableNames       []string
	Table            struct {
		TableStatus            string
		LatestStreamArn        string
		GlobalSecondaryIndexes []struct{ IndexName, IndexStatus string }
	}
	TimeToLiveDescription struct{ TimeToLiveStatus string }
}

func (g *gateway) request(operation, body string, at time.Time) *http.Request {
	r := httptest.NewRequest(http.MethodPost, "http://127.0.0.1/", strings.NewReader(body))
	if !strings.Contains(operation, ".") {
		operation = "DynamoDB_20120810." + operation
	}
	r.Header.Set("X-Amz-Target", operation)
	if err := v4.NewSigner().SignHTTP(context.Background(), g.credentials, r, fmt.Sprintf("%x", sha256.Sum256([]byte(body))), "dynamodb", "eu-west-1", at); err != nil {
		g.Error(err)
	}
	return r
}

func (g *gateway) send(r *http.Request) (a answer) {
	recorder := httptest.NewRecorder()
	g.handler.ServeHTTP(recorder, r)
	a.Status, a.Raw = recorder.Code, recorder.Body.Bytes()
	if err := json.Unmarshal(a.Raw, &a); err != nil {
		g.Errorf("%v in the answer %.300s", err, a.Raw)
	}
	_, a.Code, _ = strings.Cut(a.Code, "#")
	return a
}

// try sends a request whose body is a format. Like an SDK, it repeats one that was throttled.
func (g *gateway) try(operation, format string, args ...any) answer {
	for end := time.Now().Add(testenv.Patience()); ; {
		a := g.send(g.request(operation, fmt.Sprintf(format, args...), time.Now()))
		if a.Code != "ThrottlingException" || time.Now().After(end) {
			return a
		}
	}
}

// expect is try for a request that must end with a code, which is empty for success. Any goroutine may call it.
func (g *gateway) expect(code, operation, format string, args ...any) answer {
	g.Helper()
	a := g.try(operation, format, args...)
	if a.Code != code {
		g.Errorf("%s %.200s: got %.300s, want %q", operation, fmt.Sprintf(format, args...), a.Raw, code)
	}
	return a
}

func (g *gateway) do(operation, format string, args ...any) answer {
	g.Helper()
	return g.expect("", operation, format, args...)
}

// colourIndex is a global index on the string "colour".
const colourIndex = `{"IndexName": "colours", "KeySchema": [{"AttributeName": "colour", "KeyType": "HASH"}], "Projection": {"ProjectionType": "ALL"}}`

// create makes the table "items" with some shards. Its key is the string "id".
func (g *gateway) create(shards int, indexed bool) {
	g.Helper()
	_, err := g.client.ControlPlane().CreateOrdered(g.Context(), "items", shards)
	g.must(err)
	g.define(indexed)
}

// createHashed is create with the layout of v0.7.
func (g *gateway) createHashed(shards int, indexed bool) {
	g.Helper()
	_, err := g.client.CreateTable(g.Context(), "items", client.TableOptions{TableLayout: client.TableLayout{Shards: shards, RouteSeparator: schema.Separator}})
	g.must(err)
	g.define(indexed)
}

func (g *gateway) define(indexed bool) {
	g.Helper()
	rest := `]`
	if indexed {
		rest = `, {"AttributeName": "colour", "AttributeType": "S"}], "GlobalSecondaryIndexes": [` + colourIndex + `]`
	}
	g.do("CreateTable", `{"TableName": "items", "BillingMode": "PAY_PER_REQUEST", "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
		"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}%s}`, rest)
}

func (g *gateway) addIndex() {
	g.Helper()
	g.do("UpdateTable", `{"TableName": "items", "AttributeDefinitions": [{"AttributeName": "colour", "AttributeType": "S"}], "GlobalSecondaryIndexUpdates": [{"Create": %s}]}`, colourIndex)
}

func (g *gateway) removeIndex() {
	g.Helper()
	g.do("UpdateTable", `{"TableName": "items", "GlobalSecondaryIndexUpdates": [{"Delete": {"IndexName": "colours"}}]}`)
}

func (g *gateway) put(id, colour string) {
	g.Helper()
	g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": %q}, "colour": {"S": %q}}}`, id, colour)
}

func (g *gateway) get(id string) attr.JSONMap {
	g.Helper()
	return g.do("GetItem", `{"TableName": "items", "Key": {"id": {"S": %q}}}`, id).Item
}

// fill puts the items PREFIX0 and so on, which are red and have some padding.
func (g *gateway) fill(prefix string, count, padding int) {
	g.Helper()
	var all sync.WaitGroup
	for worker := range 32 {
		all.Go(func() {
			for i := worker; i < count; i += 32 {
				g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": "%s%d"}, "colour": {"S": "red"}, "filler": {"S": %q}}}`, prefix, i, strings.Repeat("x", padding))
			}
		})
	}
	all.Wait()
}

// pages returns all pages of a query or scan. parameters are further fields, each after a comma.
func (g *gateway) pages(operation, parameters string) (pages []answer) {
	g.Helper()
	for start := ""; ; {
		a := g.do(operation, `{"TableName": "items"%s%s}`, parameters, start)
		pages, start = append(pages, a), fmt.Sprintf(`, "ExclusiveStartKey": %s`, a.LastEvaluatedKey)
		if a.LastEvaluatedKey == nil {
			return pages
		}
	}
}

// idsOf returns the keys of the pages' items, in ascending order.
func idsOf(pages []answer) (ids []string) {
	for _, page := range pages {
		for _, item := range page.Items {
			ids = append(ids, *item["id"].S)
		}
	}
	slices.Sort(ids)
	return ids
}

// table opens the Tagma table of "items".
func (w *world) table() *client.Table {
	w.Helper()
	table, err := w.client.Table(w.Context(), "items")
	w.must(err)
	return table.Raw()
}

// rows reads the stored rows with a prefix.
func (w *world) rows(prefix string) (rows []kv.KV) {
	w.Helper()
	w.must(w.table().Pages(w.Context(), kv.Range{Interval: kv.Prefix([]byte(prefix))}, func(page kv.RangeReply, _ int64) error {
		rows = append(rows, page.KVs...)
		return nil
	}))
	return rows
}

func (w *world) schema() *schema.Table {
	w.Helper()
	s, err := schema.Decode(w.rows("m")[0].Value)
	w.must(err)
	return s
}

// awaitSettled waits until no change of the schema is in progress, without asking a gateway.
func (w *world) awaitSettled() {
	w.Helper()
	testcluster.Until(w, "the schema has settled", func() bool {
		s := w.schema()
		return !s.Settling && s.Pending() == nil
	})
}

// checkEntries requires that the stored entries are exactly those of the stored items, and returns their number.
func (w *world) checkEntries() int {
	w.Helper()
	var want, got []string
	s := w.schema()
	for _, row := range w.rows("i") {
		item, err := attr.Decode(row.Value)
		w.must(err)
		for _, x := range s.Indexes {
			if entry := x.Entry(item, row.Key); entry != nil {
				want = append(want, string(entry)+string(row.Key))
			}
		}
	}
	for _, row := range w.rows("x") {
		got = append(got, string(row.Key)+string(row.Value))
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		w.Errorf("the indexes have %d entries, which differ from the %d of the items", len(got), len(want))
	}
	return len(got)
}

func (w *world) operator() client.Options {
	return client.Options{Genesis: w.cluster.Genesis, Key: w.cluster.Key("operator"), Timeout: time.Minute}
}

// backUp returns the function that restores the table "items" to its present state.
func (w *world) backUp() (restore func()) { return w.backUpAs("") }

// backUpAs is backUp for a restore under another name.
func (w *world) backUpAs(name string) (restore func()) {
	w.Helper()
	dir := w.TempDir() + "/backup"
	_, err := node.BackupCluster(w.Context(), w.operator(), dir, nil)
	w.must(err)
	return func() {
		w.Helper()
		_, err := node.RestoreKeyspace(w.Context(), w.operator(), node.KeyspaceRestore{Backup: dir, Keyspace: w.keyspace, Table: "items", As: name, Replace: true})
		w.must(err)
	}
}
