//go:build unix

package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	dynamostore "github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node"
)

// dynamoTable is the protected DynamoDB table "stock" in a cluster of one node. Its item "pen" has expired.
type dynamoTable struct {
	*testing.T
	dir    string // of the cluster
	work   string
	client *client.Client
	store  *dynamostore.Store
}

func newDynamoTable(t *testing.T, tags map[string]string) *dynamoTable {
	c := testcluster.Start(t, testcluster.Genesis(1), node.Options{})
	d := &dynamoTable{T: t, dir: c.Dir, work: t.TempDir(), client: testcluster.Connect(t, c.Options).Keyspace("dynamodb")}
	d.store = dynamostore.New(d.client, "dynamodb", dynamostore.Options{})
	key := schema.Key{Partition: []schema.Attribute{{Name: "id", Type: attr.TypeString}}}
	d.must(d.store.Create(t.Context(), &schema.Table{Name: "stock", Key: key, TTL: "until", Protected: true, Tags: tags,
		Indexes: []schema.Index{{Name: "ids", ID: "IDSINDEX", Key: key, State: schema.Active}}}))
	d.put("pen")
	return d
}

func (d *dynamoTable) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

// withItem calls do with an item that has expired, and its row.
func (d *dynamoTable) withItem(id string, do func(dynamostore.Ref, attr.Map) error) {
	d.Helper()
	d.must(d.store.Use(d.Context(), []string{"stock"}, func(tables dynamostore.Tables) error {
		item := attr.Map{"id": attr.String(id), "until": attr.Int(time.Now().Unix() - 60)}
		row, err := tables["stock"].Schema.RowOfItem(item)
		d.must(err)
		return do(dynamostore.Ref{Table: tables["stock"], Row: row}, item)
	}))
}

func (d *dynamoTable) put(id string) {
	d.withItem(id, func(r dynamostore.Ref, item attr.Map) error {
		change := dynamostore.Change{Ref: r, Apply: func(*schema.Table, attr.Map) (attr.Map, error) { return item, nil }}
		_, err := d.store.Transact(d.Context(), []dynamostore.Change{change}, &dynamostore.Token{Text: id})
		return err
	})
}

func (d *dynamoTable) has(id string) (found bool) {
	d.withItem(id, func(r dynamostore.Ref, _ attr.Map) error {
		item, err := d.store.Get(d.Context(), r, true)
		found = item != nil
		return err
	})
	return found
}

// words expands $T to the flags of the table, and $W to a scratch directory.
func (d *dynamoTable) words(line string) []string {
	if !strings.Contains(line, "--dir") {
		line += " --timeout 1m --dir " + d.dir
	}
	return strings.Fields(strings.NewReplacer("$T", "--keyspace dynamodb --table stock", "$W", d.work).Replace(line))
}

// expect runs a command, and returns its standard error, which must contain want.
func (d *dynamoTable) expect(stdin, line string, code int, want string) string {
	d.Helper()
	got, _, stderr := tagma(d.T, stdin, d.words(line)...)
	if got != code || !strings.Contains(stderr, want) {
		d.Fatalf("tagma %s: exit code %d and %q, want %d and %q", line, got, stderr, code, want)
	}
	return stderr
}

func TestRemainsOfADeletedTableAreListedAndRemoved(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	quick := dynamostore.New(d.client, "dynamodb", dynamostore.Options{Tick: 10 * time.Millisecond})
	create := func() {
		table := &schema.Table{Name: "orders"}
		table.Key.Partition = []schema.Attribute{{Name: "id", Type: attr.TypeString}}
		d.must(dynamostore.AddStream(table, schema.NoImages))
		d.must(quick.Create(t.Context(), table))
	}
	expectSchemas := func(want int) {
		t.Helper()
		found, err := quick.Schemas(t.Context(), "orders")
		if len(found) != want || (want == 0) != errors.Is(err, client.ErrNoTable) {
			t.Fatalf("%d tables have the name (%v), want %d", len(found), err, want)
		}
	}
	replace := func() {
		_, err := quick.Delete(t.Context(), "orders")
		d.must(err)
		create()
		expectSchemas(2)
	}
	create()
	replace()
	d.expect("", "table ls --keyspace dynamodb", exitDone, "tagma table delete orders --keyspace=dynamodb --remains --yes")
	d.expect("", "table delete orders --keyspace=dynamodb --remains --yes", exitDone, "")
	expectSchemas(1)
	replace()
	d.expect("", "table delete orders --keyspace dynamodb --yes", exitDone, "")
	expectSchemas(0)
}

func TestLoadTakesOnlyRowsOfADynamoDBTable(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	const csv = "id,product\nitem-1,book\norder-2,ink\n"
	d.expect(csv, "load - --key-field id --raw $T", exitFailed, `line 2 is invalid: key "item-1" is not a row of DynamoDB table "stock"`)
	d.expect(csv, "load - --key-field id --skip-invalid --raw $T", exitFailed, "nothing was loaded")

	d.expect("", "backup $W/backup", exitDone, "")
	d.put("ink")
	d.expect("", "restore $W/backup $T --dry-run --raw --save $W/later.jsonl", exitDone, "")
	d.expect("", "restore $W/backup $T --yes", exitDone, "")
	d.expect("", "load $W/later.jsonl --raw $T", exitDone, "")
	if !d.has("ink") {
		t.Error("the saved item has not returned")
	}
	_, dump, _ := tagma(t, "", d.words("dump --raw $T")...)
	d.expect(dump, "load - --raw $T", exitDone, "")
}

// The table's rows go to the layout of v0.7 and back, and then to a table with another salt.
func TestLoadConvertsTheRowsOfAnotherDynamoDBTable(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	for _, hashed := range []bool{true, false, false} {
		_, dump, _ := tagma(t, "", d.words("dump --raw $T")...)
		definition, err := d.store.Describe(t.Context(), "stock")
		d.must(err)
		d.expect("", "table delete stock --keyspace dynamodb --yes --raw", exitDone, "")
		if hashed {
			d.expect("", "table create stock --keyspace dynamodb --route-separator /", exitDone, "")
		}
		d.must(d.store.Create(t.Context(), &schema.Table{Name: "stock", Key: definition.Key}))
		d.expect(dump, "load - --raw $T", exitDone, "")
		d.requireOnlyPen()
	}
}

// The gateway has written to the new table before the load, and has cached its schema, which has no index.
func TestWritesAfterALoadKeepTheLoadedIndexes(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	_, dump, _ := tagma(t, "", d.words("dump --raw $T --prefix m")...)
	definition, err := d.store.Describe(t.Context(), "stock")
	d.must(err)
	d.expect("", "table delete stock --keyspace dynamodb --yes --raw", exitDone, "")
	d.must(d.store.Create(t.Context(), &schema.Table{Name: "stock", Key: definition.Key}))
	d.put("trial")
	d.expect(dump, "load - --raw $T", exitDone, "")
	d.put("pen")
	if _, entries, _ := tagma(t, "", d.words("dump --raw $T --prefix x")...); strings.Count(entries, "\n") != 1 {
		t.Errorf("the index has these entries, want one for the last item:\n%s", entries)
	}
}

// The saved writes have the item's new entry, but not the deletion of its old one, which the restore brings back.
func TestIndexShowsNoOutdatedKeyAfterALoad(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	d := newDynamoTable(t, nil)
	d.expect("", "table delete stock --keyspace dynamodb --yes --raw", exitDone, "")
	id, colour := []schema.Attribute{{Name: "id", Type: attr.TypeString}}, []schema.Attribute{{Name: "colour", Type: attr.TypeString}}
	d.must(d.store.Create(t.Context(), &schema.Table{Name: "stock", Key: schema.Key{Partition: id}, Indexes: []schema.Index{
		{Name: "global", ID: "GLOBALID", Key: schema.Key{Partition: colour}, State: schema.Active, Exact: true},
		{Name: "local", ID: "LOCALIDS", Key: schema.Key{Partition: id, Sort: colour}, State: schema.Active, Exact: true, Local: true},
	}}))
	paint := func(colour string) {
		d.withItem("pen", func(r dynamostore.Ref, item attr.Map) error {
			item["colour"] = attr.String(colour)
			_, err := d.store.Write(t.Context(), dynamostore.Change{Ref: r, Apply: func(*schema.Table, attr.Map) (attr.Map, error) { return item, nil }})
			return err
		})
	}
	paint("red")
	_, dump, _ := tagma(t, "", d.words("dump --raw $T")...)
	d.expect("", "backup $W/backup", exitDone, "")
	paint("blue")
	d.expect("", "restore $W/backup $T --dry-run --raw --save $W/later.jsonl", exitDone, "")
	d.expect(dump+"{\n", "load - --raw $T", exitUnknown, "is invalid") // it replaces the schema, and stops early
	d.requireOnlyColour("red")

	d.expect("", "restore $W/backup $T --yes", exitDone, "")
	d.expect("id,colour\npen,green\n", "load - --key-field id --raw $T", exitFailed, "is invalid")
	if now, err := d.store.Describe(t.Context(), "stock"); err != nil || !now.Indexes[0].Exact {
		t.Errorf("after a load of nothing, the schema is %+v (%v)", now, err)
	}
	d.expect("", "load $W/later.jsonl --raw $T", exitDone, "")
	d.requireOnlyColour("blue")

	_, entries, _ := tagma(t, "", d.words("dump --raw $T --prefix x")...)
	d.expect("", "table delete stock --keyspace dynamodb --yes --raw", exitDone, "")
	d.expect("", "table create stock --keyspace dynamodb --route-separator /", exitDone, "")
	d.expect(dump+entries, "load - --raw $T", exitDone, "")
	d.requireOnlyColour("red")
}

// requireOnlyColour scans the keys of both indexes, beginning with the schema that the store has cached.
func (d *dynamoTable) requireOnlyColour(want string) {
	d.Helper()
	for _, index := range []string{"global", "local"} {
		var colours []attr.Value
		d.must(d.store.Use(d.Context(), []string{"stock"}, func(tables dynamostore.Tables) error {
			view, err := tables["stock"].Schema.View(index)
			if err != nil {
				return err
			}
			colours = nil
			_, err = d.store.ReadPage(d.Context(), dynamostore.Range{Table: tables["stock"], View: view, Rows: view.Segment(0, 1), KeysOnly: true, Consistent: index == "local"}, func(key attr.Map) error {
				colours = append(colours, key["colour"])
				return nil
			})
			return err
		}))
		if len(colours) != 1 || colours[0] != attr.String(want) {
			d.Errorf("the %s index has the keys %v, want %s", index, colours, want)
		}
	}
}

// requireOnlyPen reads the item by its key, and scans the table and its index.
func (d *dynamoTable) requireOnlyPen() {
	d.Helper()
	for _, index := range []string{"", "ids"} {
		d.must(d.store.Use(d.Context(), []string{"stock"}, func(tables dynamostore.Tables) error {
			view, err := tables["stock"].Schema.View(index)
			if err != nil {
				return err
			}
			page, err := d.store.ReadPage(d.Context(), dynamostore.Range{Table: tables["stock"], View: view, Rows: view.Segment(0, 1)}, func(attr.Map) error { return nil })
			if err == nil && (page.Scanned != 1 || !d.has("pen")) {
				d.Errorf("a scan of index %q finds %d items, and a read %t", index, page.Scanned, d.has("pen"))
			}
			return err
		}))
	}
}

func TestRawCopyOfADynamoDBTableWorks(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	_, dump, _ := tagma(t, "", d.words("dump --raw $T")...)
	d.expect("", "table delete stock --keyspace dynamodb --yes --raw", exitDone, "")
	d.expect("", "table create stock --keyspace dynamodb --route-separator / --shards 3", exitDone, "")
	d.expect(dump, "load - --raw $T", exitDone, "")
	d.requireOnlyPen()
	d.put("ink")
}

func TestRestoreSaysThatItTurnsOffATTL(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const note = `turns off the TTL of DynamoDB table "stock"`
	d := newDynamoTable(t, nil)
	d.expect("", "backup $W/backup", exitDone, "")
	d.expect("", "restore $W/backup $T --dry-run", exitDone, note)
	d.expect("", "restore $W/backup $T --yes", exitDone, note)
	if now, err := d.store.Describe(t.Context(), "stock"); err != nil || now.TTL != "" || !d.has("pen") {
		t.Errorf("after the restore, the schema is %+v (%v)", now, err)
	}
	d.expect("", "restore $W/backup $T --yes --no-ttl", exitDone, note)
	d.expect("", "restore $W/backup --dir $W/copy --operator "+filepath.Join(d.dir, "operator"), exitDone, note)
}

// A restore switches before each request of the command in turn, once that has opened the table.
func TestTableDeleteSparesARestoredTable(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	d := newDynamoTable(t, nil)
	d.expect("", "backup $W/backup", exitDone, "")
	for n := 2; !t.Failed(); n++ {
		d.put(fmt.Sprint(n)) // or the restore would change nothing
		restored, wasDeleted := -1, false
		restore := func() {
			_, err := d.client.Table(t.Context(), "stock")
			wasDeleted = errors.Is(err, client.ErrNoTable)
			restored, _, _ = tagma(t, "", d.words("restore $W/backup $T --yes")...)
		}
		f := &stepFault{kind: interruption, n: n, interrupt: restore, steps: map[stepKind]int{}}
		var stderr strings.Builder
		a := &app{in: strings.NewReader(""), out: f, err: &stderr}
		code := a.run(context.WithValue(t.Context(), faultKey{}, f), d.words("table delete stock --keyspace dynamodb --yes --raw"))
		if f.count(interruption) < n {
			if _, err := d.client.Table(t.Context(), "stock"); code != exitDone || !errors.Is(err, client.ErrNoTable) {
				t.Errorf("without a restore, the exit code is %d, and the table gives %v", code, err)
			}
			return
		}
		refused := code != exitDone && strings.Contains(stderr.String(), "was restored")
		finishedFirst := wasDeleted && code == exitDone
		if restored != exitDone || !refused && !finishedFirst || !d.has("pen") {
			t.Errorf("at request %d, the restore exits with %d, and the deletion with %d: %s", n, restored, code, &stderr)
		}
	}
}
