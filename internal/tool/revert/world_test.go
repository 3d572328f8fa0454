package revert

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

// kind is a kind of target.
type kind string

const (
	aKeyspace kind = "keyspace"
	aTable    kind = "table"
	someItems kind = "dynamodb"
)

var allKeys = kv.Interval{Key: []byte{0}, End: []byte{0}}

// values has the keys that exist. As a set of writes, an empty value is a delete.
type values map[string]string

// world is one target. A DynamoDB table has each key as the item {id, v}, and an index on v.
type world struct {
	testing.TB
	cluster *testcluster.Cluster
	client  *client.Client
	table   *client.Table
	store   *store.Store
	scope   Scope
	path    string // of the plan
}

func startCluster(t testing.TB, nodes int, settings map[string]string) *testcluster.Cluster {
	g := testcluster.Genesis(nodes)
	g.Settings = settings
	return testcluster.Start(t, g, node.Options{})
}

// inEachKind runs a test for each kind of target, all on one cluster.
func inEachKind(t *testing.T, cluster *testcluster.Cluster, test func(*world)) {
	for _, k := range []kind{aKeyspace, aTable, someItems} {
		t.Run(string(k), func(t *testing.T) {
			t.Parallel()
			test(newWorld(t, cluster, k))
		})
	}
}

func newWorld(t testing.TB, cluster *testcluster.Cluster, k kind) *world {
	w := &world{TB: t, cluster: cluster, scope: Scope{Keyspace: string(k)}, path: filepath.Join(t.TempDir(), "plan")}
	w.client = testcluster.Connect(t, cluster.Options).Keyspace(w.scope.Keyspace)
	if k == aKeyspace {
		return w
	}
	w.scope.Table = "things"
	if k == aTable {
		w.createTable()
		return w
	}
	keyOf := func(name string) schema.Key {
		return schema.Key{Partition: []schema.Attribute{{Name: name, Type: attr.TypeString}}}
	}
	w.store = store.New(w.client, w.scope.Keyspace, store.Options{})
	w.must(w.store.Create(t.Context(), &schema.Table{Name: w.scope.Table, Key: keyOf("id"), TTL: "expires",
		Indexes: []schema.Index{{Name: "by-v", ID: "AAAAAAAA", Key: keyOf("v"), Projection: schema.All, State: schema.Active}}}))
	var err error
	w.table, err = w.client.Table(t.Context(), w.scope.Table)
	w.must(err)
	return w
}

func (w *world) createTable() {
	var err error
	w.table, err = w.client.CreateTable(w.Context(), w.scope.Table, client.TableOptions{TableLayout: client.TableLayout{Shards: 3, RouteSeparator: "/"}})
	w.must(err)
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) target() *Target {
	target, err := Open(w.client, w.table, w.scope, w.store != nil)
	w.must(err)
	return target
}

// tryWrite may be called from any goroutine.
func (w *world) tryWrite(key, value string) error {
	if w.store != nil {
		var item attr.Map
		if value != "" {
			item = attr.Map{"id": attr.String(key), "v": attr.String(value)}
		}
		return w.writeItem(key, item)
	}
	var op kv.Op = kv.Put{Key: []byte(key), Value: []byte(value)}
	if value == "" {
		op = kv.DeleteRange{Interval: kv.Key([]byte(key))}
	}
	_, _, err := w.target().rows.Txn(w.Context(), kv.Txn{Then: []kv.Op{op}})
	return err
}

func (w *world) writeItem(key string, item attr.Map) error {
	return w.store.Use(w.Context(), []string{w.scope.Table}, func(tables store.Tables) error {
		t := tables[w.scope.Table]
		row, err := t.Schema.RowOfKey(attr.Map{"id": attr.String(key)})
		if err != nil {
			return err
		}
		set := func(*schema.Table, attr.Map) (attr.Map, error) { return item, nil }
		outcome, err := w.store.Write(w.Context(), store.Change{Ref: store.Ref{Table: t, Row: row}, Apply: set})
		if err != nil {
			return err
		}
		return outcome.Err
	})
}

func (w *world) write(writes values) {
	w.Helper()
	for keys := range slices.Chunk(slices.Sorted(maps.Keys(writes)), 64) {
		errs := make([]error, len(keys))
		var writers sync.WaitGroup
		for i, key := range keys {
			writers.Go(func() { errs[i] = w.tryWrite(key, writes[key]) })
		}
		writers.Wait()
		for _, err := range errs {
			w.must(err)
		}
	}
}

func numbered(count int, value string) values {
	all := values{}
	for i := range count {
		all[fmt.Sprintf("k%04d", i)] = fmt.Sprint(value, i)
	}
	return all
}

func (w *world) rows(keys kv.Interval) (pairs []kv.KV) {
	pages := w.client.Pages
	if w.table != nil {
		pages = w.table.Pages
	}
	w.must(pages(w.Context(), kv.Range{Interval: keys}, func(page kv.RangeReply, _ int64) error {
		pairs = append(pairs, page.KVs...)
		return nil
	}))
	return pairs
}

// read returns all keys. In a DynamoDB table, it requires that the index equals the items.
func (w *world) read() values {
	w.Helper()
	found := values{}
	if w.store == nil {
		for _, pair := range w.rows(allKeys) {
			found[string(pair.Key)] = string(pair.Value)
		}
		return found
	}
	definition, err := w.store.Describe(w.Context(), w.scope.Table)
	w.must(err)
	want, stored := values{}, values{}
	for _, pair := range w.rows(schema.Items) {
		item, err := definition.DecodeItem(pair.Key, pair.Value)
		w.must(err)
		value, _ := item["v"].(attr.String)
		found[string(item["id"].(attr.String))] = string(value)
		for i := range definition.Indexes {
			if entry := definition.Indexes[i].Entry(item, pair.Key); entry != nil {
				want[string(entry)] = string(pair.Key)
			}
		}
	}
	for _, pair := range w.rows(kv.Prefix([]byte("x"))) {
		stored[string(pair.Key)] = string(pair.Value)
	}
	if !maps.Equal(stored, want) {
		w.Errorf("the indexes have %d entries, which are not the %d of the items", len(stored), len(want))
	}
	return found
}

func (w *world) expect(want values) {
	w.Helper()
	if got := w.read(); !maps.Equal(got, want) {
		w.Errorf("the keys are\n%.2000v\nwant\n%.2000v", fmt.Sprint(got), fmt.Sprint(want))
	}
}

// mark returns a time after all earlier writes and before all later ones. The groups share this computer's clock.
func (w *world) mark() time.Time {
	at := time.Now().Truncate(time.Second).Add(time.Second).UTC()
	<-time.After(time.Until(at))
	testcluster.Await(w, func() (err error) {
		if w.table != nil {
			_, err = w.table.CursorAt(w.Context(), allKeys, at)
		} else {
			_, err = w.client.RevisionAt(w.Context(), at)
		}
		return err
	})
	return at
}

func (w *world) compact() {
	if w.table != nil {
		w.must(w.table.Compact(w.Context(), 0))
		return
	}
	_, revision, err := w.client.Range(w.Context(), kv.Range{Interval: allKeys, CountOnly: true})
	w.must(err)
	w.must(w.client.Compact(w.Context(), revision))
}

func (w *world) plan(span Span) *Plan {
	w.Helper()
	p, err := w.target().Plan(w.Context(), "", span, func(int64) {})
	w.must(err)
	w.Cleanup(p.Close)
	return p
}

// nameOf returns the key of a result as the test has written it.
func nameOf(key, item []byte) string {
	if item == nil {
		return string(key)
	}
	return strings.TrimSuffix(strings.TrimPrefix(string(item), `{"id":{"S":"`), `"}}`)
}

// tryRun returns each key's action, or the reason for which it was left.
func (w *world) tryRun(target *Target, p *Plan, o Options) (values, error) {
	results := values{}
	o.Report = func(r Result) error {
		results[nameOf(r.Key, r.Item)] = strings.TrimPrefix(string(r.Action), string(Leave)) + string(r.Reason)
		return nil
	}
	_, err := target.Run(w.Context(), p, o)
	return results, err
}

func (w *world) run(p *Plan, o Options, want values) {
	w.Helper()
	got, err := w.tryRun(w.target(), p, o)
	w.must(err)
	if !maps.Equal(got, want) {
		w.Errorf("the results are\n%v\nwant\n%v", got, want)
	}
}

// besideWriters has the options with which a run leaves the keys that others write. Only an item with an index entry needs Partial.
func (w *world) besideWriters() Options { return Options{Write: true, Partial: w.store != nil} }

// racingRows lets a rival act once for each key, just after the revert has looked at it.
type racingRows struct {
	rows
	seen  sync.Map
	rival func(key []byte)
}

func (r *racingRows) Txn(ctx context.Context, op kv.Txn) (kv.TxnReply, int64, error) {
	reply, revision, err := r.rows.Txn(ctx, op)
	key := bytes.Clone(op.Compares[0].Key)
	if _, again := r.seen.LoadOrStore(string(key), true); !again {
		r.rival(key)
	}
	return reply, revision, err
}
