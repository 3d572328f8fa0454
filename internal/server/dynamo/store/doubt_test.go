package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/test/readfault"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

// doubt is a table "items" in a keyspace of its own. It has an index, a TTL, a token, and an item that has not expired.
type doubt struct {
	*testing.T
	cluster  *testcluster.Cluster
	keyspace string
	healthy  *Store // gets no faults
	table    *Table
}

func stringKey(name string) schema.Key {
	return schema.Key{Partition: []schema.Attribute{{Name: name, Type: attr.TypeString}}}
}

func definition() *schema.Table {
	return &schema.Table{Name: "items", Key: stringKey("id"), TTL: "until",
		Indexes: []schema.Index{{Name: "colours", ID: "COLOURS2", Key: stringKey("colour"), Projection: schema.All, State: schema.Active}}}
}

func newDoubt(t *testing.T) *doubt {
	d := &doubt{T: t, cluster: testcluster.Start(t, testcluster.Genesis(1), node.Options{}), keyspace: "dynamodb"}
	d.healthy = d.connect()
	d.create(1)
	return d
}

// connect returns a Store with a client of its own. Its ticks are so short that every task is always due.
func (d *doubt) connect() *Store {
	return New(testcluster.Connect(d, d.cluster.Options), d.keyspace, Options{Tick: time.Nanosecond})
}

func (d *doubt) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d *doubt) create(shards int) {
	_, err := d.healthy.client.ControlPlane().CreateOrdered(d.Context(), "items", shards)
	d.must(err)
	d.must(d.healthy.Create(d.Context(), definition()))
	d.table, err = d.healthy.open(d.Context(), "items")
	d.must(err)
	d.put("live", time.Hour, &Token{Text: "live"})
}

// put stores an item that expires after some time, and returns its row. token may be nil.
func (d *doubt) put(id string, life time.Duration, token *Token) []byte {
	item := attr.Map{"id": attr.String(id), "colour": attr.String("red"), "until": attr.Int(time.Now().Add(life).Unix())}
	row, err := d.table.Schema.RowOfItem(item)
	d.must(err)
	_, err = d.healthy.Transact(d.Context(), []Change{{Ref: Ref{d.table, row}, Apply: func(*schema.Table, attr.Map) (attr.Map, error) { return item, nil }}}, token)
	d.must(err)
	return row
}

func (d *doubt) putRow(key, value []byte) {
	_, _, err := d.table.rows.Put(d.Context(), kv.Put{Key: key, Value: value})
	d.must(err)
}

// rows returns the keys of the schema and of all items, entries and tokens.
func (d *doubt) rows() (keys []string) {
	d.Helper()
	found, _, err := d.table.rows.Range(d.Context(), kv.Range{Interval: kv.Interval{Key: schema.Items.Key, End: []byte{0}}, KeysOnly: true})
	d.must(err)
	for _, pair := range found.KVs {
		if pair.Key[0] != 'w' && !slices.Equal(pair.Key, schema.IndexGenerationsRow) {
			keys = append(keys, string(pair.Key))
		}
	}
	return keys
}

func (d *doubt) expectRows(want []string) {
	d.Helper()
	if got := d.rows(); !slices.Equal(got, want) {
		d.Errorf("the table has the rows %q, want %q", got, want)
	}
}

// maintain runs one visit of the table, and all tasks that it starts.
func (d *doubt) maintain(ctx context.Context, s *Store) {
	s.launch(ctx, "items", "visit", s.visit)
	s.tasks.all.Wait()
}

// unattended are the ways in which a gateway comes to finish the deletion of a table.
var unattended = map[string]func(*doubt, context.Context, *Store){
	"maintenance": (*doubt).maintain,
	"CreateTable": func(_ *doubt, ctx context.Context, s *Store) { _ = s.Create(ctx, definition()) }, // only its effect counts
}

func (d *doubt) operator() client.Options {
	return client.Options{Genesis: d.cluster.Genesis, Key: d.cluster.Key("operator"), Timeout: time.Minute}
}

// backUp returns the function that restores the table to its present state.
func (d *doubt) backUp() (restore func()) {
	dir := d.TempDir() + "/backup"
	_, err := node.BackupCluster(d.Context(), d.operator(), dir, nil)
	d.must(err)
	return func() {
		_, err := node.RestoreKeyspace(d.Context(), d.operator(), node.KeyspaceRestore{Backup: dir, Keyspace: d.keyspace, Table: "items", Replace: true})
		d.must(err)
	}
}

// split makes the table's only shard split.
func (d *doubt) split() {
	for i := range 32 {
		d.putRow(fmt.Appendf(nil, "ballast%d/", i), []byte(strings.Repeat("v", 1000)))
	}
	admin := testcluster.Admin(d, d.operator())
	d.cluster.Submit(admin, &directory.Configure{Name: "shard-bytes", Value: "24KiB"})
	testcluster.Until(d, "the shard has split", func() bool {
		shards, _ := d.table.rows.Shards(d.Context()) // it is asked again
		return len(shards) > 1
	})
	d.cluster.Submit(admin, &directory.Configure{Name: "shard-bytes", Value: "1GiB"})
}

// Each gateway knows the schema's shard from after the backup. That shard stays dropped when the table is restored.
func TestNoFailedReadDeletesARestoredTable(t *testing.T) {
	t.Parallel()
	d := newDoubt(t)
	_, err := d.healthy.Alter(t.Context(), "items", func(next *schema.Table) error { next.TTL = ""; return nil }) // for fewer reads
	d.must(err)
	d.maintain(t.Context(), d.healthy)
	want, restore := d.rows(), d.backUp()
	d.split()
	gateways := make([]*Store, 100)
	for i := range gateways {
		gateways[i] = d.connect()
		_, err := gateways[i].Describe(t.Context(), "items")
		d.must(err)
	}
	_, err = d.healthy.Delete(t.Context(), "items")
	d.must(err)
	restore()
	for _, run := range unattended {
		readfault.Each(t, func(ctx context.Context) {
			if len(gateways) == 0 {
				t.Fatal("the test needs more gateways, because it can use each only once")
			}
			run(d, ctx, gateways[0])
			gateways = gateways[1:]
			d.expectRows(want)
		})
	}
}

// The gateway has read the mark before the table was restored, or deleted and created again.
func TestNoFailedReadFinishesAnOutdatedDeletion(t *testing.T) {
	t.Parallel()
	d := newDoubt(t)
	want, s := d.rows(), d.connect()
	marked := &Table{Schema: d.table.Schema.Clone(), handle: d.table.handle}
	marked.Schema.Deleting = true
	readfault.Each(t, func(ctx context.Context) {
		_ = s.finishDeletion(ctx, marked) // only its effect counts
		d.expectRows(want)
	})
}

// This is the control of the two tests above.
func TestDeletionIsFinishedOnProof(t *testing.T) {
	t.Parallel()
	d := newDoubt(t)
	mark := func() {
		_, err := d.healthy.Alter(t.Context(), "items", func(next *schema.Table) error { next.Deleting = true; return nil })
		d.must(err)
	}
	dropShard := func() {
		shard, err := d.table.rows.Route(kv.Key(schema.Row))
		d.must(err)
		_, err = shard.Execute(t.Context(), kv.Drop{Lock: true})
		d.must(err)
	}
	for name, run := range unattended {
		for _, prove := range []func(){mark, dropShard} {
			prove()
			run(d, t.Context(), d.healthy)
			now, err := d.healthy.client.Table(t.Context(), "items")
			if err == nil && now.ID() != d.table.rows.ID() {
				err = now.Drop(t.Context())
			} else if !errors.Is(err, client.ErrNoTable) {
				t.Fatalf("%s has left the table: %v", name, err)
			}
			d.must(unless(err, client.ErrNoTable))
			d.create(2)
		}
	}
}

func unless(err, expected error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}

// Each trial adds an expired item, an expired token and an index that is being deleted. The faulty gateway may delete
// only those, and a healthy one must then delete what is left of them.
func TestNoFailedReadDeletesALiveRow(t *testing.T) {
	t.Parallel()
	d := newDoubt(t)
	want := d.rows()
	for name, c := range map[string]struct {
		add  func()
		task func(ctx context.Context) error
	}{
		"TTL": {func() { d.put("expired", -time.Hour, nil) }, func(ctx context.Context) error { return d.healthy.sweep(ctx, "items", expiredItems) }},
		"tokens": {func() { d.putRow(schema.Token("expired"), make([]byte, 40)) },
			func(ctx context.Context) error { return d.healthy.sweep(ctx, "items", expiredTokens) }},
		"index": {d.addDeletedIndex, func(ctx context.Context) error { return d.healthy.changeIndexes(ctx, "items") }},
	} {
		readfault.Each(t, func(ctx context.Context) {
			c.add()
			d.healthy.clock.last.Store(nil) // so that the task reads the time too
			if c.task(ctx) != nil {
				d.must(c.task(t.Context()))
			}
			d.expectRows(want)
			now, err := d.healthy.Describe(t.Context(), "items")
			if err != nil || len(now.Indexes) != 1 || now.Indexes[0].State != schema.Active {
				t.Errorf("after the task for %s, the schema is %+v (%v)", name, now, err)
			}
		})
	}
}

func (d *doubt) addDeletedIndex() {
	x := schema.Index{Name: "old", ID: rand.Text()[:schema.IDLength], Key: stringKey("colour"), State: schema.Deleting}
	d.putRow(x.Entry(attr.Map{"colour": attr.String("red")}, []byte("i")), []byte("i"))
	_, err := d.healthy.Alter(d.Context(), "items", func(next *schema.Table) error { next.Indexes = append(next.Indexes, x); return nil })
	d.must(err)
}

// A deletion is interrupted at each of its reads. The mark must outlast all other shards.
func TestSchemasShardGoesLast(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	d := newDoubt(t)
	_, err := d.healthy.Delete(t.Context(), "items")
	d.must(err)
	dropped := func(keyspace string) bool {
		result, err := d.healthy.client.Keyspace(keyspace).Execute(t.Context(), kv.Access{Do: kv.AccessStatus})
		d.must(err)
		return result.Reply.(kv.AccessReply).Dropped()
	}
	readfault.Each(t, func(ctx context.Context) {
		d.create(2)
		shards, own := d.table.rows.Keyspaces(), d.table.rows.ShardOf(schema.Row)
		err := d.healthy.drop(ctx, d.table)
		if dropped(shards[own]) && !dropped(shards[1-own]) {
			t.Errorf("the schema's shard has gone first (%v)", err)
		}
		d.must(d.healthy.drop(t.Context(), d.table))
	})
}

// Nothing tells the writers to stop, because the schema has no mark. Half of them hold locks in all shards.
func TestUnmarkedTableIsDeletedBesideWriters(t *testing.T) {
	t.Parallel()
	d := newDoubt(t)
	d.must(d.healthy.drop(t.Context(), d.table))
	d.create(2)
	s := d.connect()
	rows, err := s.client.Table(t.Context(), "items")
	d.must(err)
	rows = rows.Raw()
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	var written atomic.Int64
	for writer := range 16 {
		var op kv.Txn
		for route := range 1 + writer%2*8 {
			op.Then = append(op.Then, kv.Put{Key: fmt.Appendf(nil, "%d.%d/", writer, route)})
		}
		writers.Go(func() {
			for ctx.Err() == nil {
				if _, _, err := rows.Txn(ctx, op); err == nil {
					written.Add(1)
				}
			}
		})
	}
	testcluster.Until(t, "the writers are busy", func() bool { return written.Load() > 100 })
	d.must(d.healthy.drop(t.Context(), d.table))
	if _, err := s.client.Table(t.Context(), "items"); !errors.Is(err, client.ErrNoTable) {
		t.Errorf("the table remains: %v", err)
	}
}

// A table without a schema may be one that another gateway is creating, or one of another application.
func TestMissingSchemaIsNoProofOfADeletion(t *testing.T) {
	t.Parallel()
	d := newDoubt(t)
	_, _, err := d.table.rows.Delete(t.Context(), kv.DeleteRange{Interval: schemaKey})
	d.must(err)
	want := d.rows()
	d.maintain(t.Context(), d.healthy)
	d.expectRows(want)
}

// The sweep has read the schema and the expired item before the restore, which keeps the revisions of both.
func TestRunningSweepSparesATableThatIsRestored(t *testing.T) {
	t.Parallel()
	d := newDoubt(t)
	d.put("expired", -time.Hour, nil)
	want, dir := d.rows(), t.TempDir()+"/backup"
	_, err := node.BackupCluster(t.Context(), d.operator(), dir, nil)
	d.must(err)
	restore := sync.OnceFunc(func() {
		request := node.KeyspaceRestore{Backup: dir, Keyspace: d.keyspace, Table: "items", Replace: true}
		if _, err := node.RestoreKeyspace(t.Context(), d.operator(), request); err != nil {
			t.Error(err)
		}
	})
	s := d.connect()
	s.Pause = func(Step) { restore() }
	d.must(unless(s.sweep(t.Context(), "items", expiredItems), errLocked)) // the restore may undo its lock
	d.expectRows(want)
	d.put("later", time.Hour, nil) // through a gateway that has the earlier schema
}
