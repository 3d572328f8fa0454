package console

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

// newConsole returns a console of a new cluster, and that cluster's directory.
func newConsole(t *testing.T) (*testcluster.Standalone, *dialer, view) {
	c := testcluster.New(nil)
	t.Cleanup(c.Close)
	d := &dialer{options: Options{Client: c.Options}, idleTime: idleTime}
	t.Cleanup(d.close)
	var v view
	testcluster.Await(t, func() error {
		return d.with(func(c *connection) (err error) {
			v, err = c.view()
			return err
		})
	})
	return c, d, v
}

// loadOn returns what a node reports about one client that uses one keyspace or table.
func loadOn(kind control.SourceKind, name string, key auth.PublicKey, perSecond int64) (loads []control.SourceLoad) {
	for _, s := range []control.Source{{Kind: kind, Keyspace: name}, {Kind: control.SourcePair, Keyspace: name, Client: key}} {
		loads = append(loads, control.SourceLoad{Source: s, Load: perSecond * directory.OpsPerSecond, Calls: directory.OpsPerSecond})
	}
	return loads
}

func TestRanking(t *testing.T) {
	t.Parallel()
	_, _, v := newConsole(t)
	all := []health.Keyspace{{Name: "small", Bytes: 1}, {Name: "shop/tables/tiny/", Bytes: 1}}
	for i := range 3000 {
		all = append(all, health.Keyspace{Name: fmt.Sprint("large", i), Bytes: 1 << 30}, health.Keyspace{Name: fmt.Sprintf("shop/tables/large%d/", i), Bytes: 1 << 30})
	}
	for _, suffix := range []string{"-0", "-1", ".aaaaaaa", ".bbbbbbb"} { // one of two roots has split
		all = append(all, health.Keyspace{Name: "shop/tables/tiny/abcdefghijkl" + suffix, Bytes: 1})
	}
	l, key := newListing(all, true), v.Policy.Clients[0].Key
	honest := control.Sources{Loads: slices.Concat(loadOn(control.SourceTable, "shop/tables/tiny/", key, 300),
		loadOn(control.SourceKeyspace, "small", key, 200), loadOn(control.SourceKeyspace, "unlisted", key, 100))}
	lie := control.Sources{Loads: loadOn(control.SourceKeyspace, "<b>\u202e\n", auth.PublicKey{1}, 9000)}
	sources := health.ConfirmSources(v.Snapshot, map[int]control.Sources{0: honest, 1: honest, 2: honest, 3: lie})

	page := rank(v, l, sources).find("")
	if len(page.Tables) != maxListed || len(page.Keyspaces) != maxListed || page.TotalTables != 3001 || page.TotalKeyspaces != 3002 {
		t.Fatalf("%d of %d tables and %d of %d keyspaces", len(page.Tables), page.TotalTables, len(page.Keyspaces), page.TotalKeyspaces)
	}
	if x := page.Tables[0]; x.Name != "tiny" || x.Keyspace != "shop" || x.Load != 300 || x.Bytes != 5 || x.Shards != 3 || x.Clients[0].Key != key.String() {
		t.Errorf("the busiest table is %+v", x)
	}
	if k := page.Keyspaces; k[0].Name != "small" || k[1].Name != "unlisted" || k[1].Bytes != -1 || k[2].Load != 0 {
		t.Errorf("the busiest keyspaces are %+v", k[:3])
	}
	if found := rank(v, l, sources).find("LARGE2999"); len(found.Tables) != 1 || len(found.Keyspaces) != 1 {
		t.Errorf("a search finds %+v", found)
	}
	clients := listClients(v, sources)
	if len(clients.Clients) != 1 || clients.Clients[0].Load != 600 || clients.Clients[0].Targets[0].Name != "tiny" {
		t.Errorf("the clients are %+v", clients.Clients)
	}
	if len(clients.Claims) != 1 || clients.Claims[0].Node != 3 || clients.Claims[0].Target.Name != `"<b>\u202e\n"` {
		t.Errorf("the claims are %+v", clients.Claims)
	}

	page = rank(v, l, health.ConfirmSources(v.Snapshot, map[int]control.Sources{3: lie})).find("")
	if page.Known || page.Tables[0].Rate != health.UnknownRate || page.Keyspaces[0].Rate != health.UnknownRate {
		t.Errorf("after one answer, the first rows are %+v and %+v", page.Tables[0], page.Keyspaces[0])
	}
}

func TestBrowsingATable(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c, d, _ := newConsole(t)
	table, err := c.Client.CreateTable(t.Context(), "orders", client.TableOptions{TableLayout: client.TableLayout{Shards: 4}})
	check(t, err)
	var puts []kv.Put
	for i := range 2*keysPerPage + 20 {
		puts = append(puts, kv.Put{Key: fmt.Appendf(nil, "k%03d", i), Value: []byte("old")})
	}
	check(t, errors.Join(table.PutAll(t.Context(), puts)...))
	_, _, err = c.Client.Put(t.Context(), puts[0])
	check(t, err)
	then := time.Now().Truncate(time.Second).Add(2 * time.Second)
	at := "&at=" + then.UTC().Format(time.RFC3339)
	get[keyPage](t, d, "keys?table=orders"+at) // it is refused until that time
	later := []kv.Put{{Key: []byte("k000"), Value: []byte("new")}, {Key: []byte("k100a")}}
	check(t, errors.Join(table.PutAll(t.Context(), later)...))
	_, _, err = c.Client.Put(t.Context(), later[1])
	check(t, err)

	for parameters, want := range map[string]int{
		"table=orders": 121, "keyspace=default/tables/orders/": 121, "table=orders&prefix=k1": 21,
		"table=orders" + at: 120, "table=orders&prefix=k1" + at: 20, "": 2, at: 1,
	} {
		var keys []string
		for from, more := "", true; more; more = from != "" {
			page := get[keyPage](t, d, "keys?"+parameters+"&key="+from)
			for _, k := range page.Keys {
				keys = append(keys, k.Key.Text)
			}
			from = page.Next
		}
		if !slices.IsSorted(keys) || len(keys) != want {
			t.Errorf("%s: want %d keys, got %q", parameters, want, keys)
		}
	}
	path := "history?table=orders&key=" + keyID.EncodeToString([]byte("k000"))
	if now, past := get[history](t, d, path), get[history](t, d, path+at); len(now.Versions) != 2 || len(past.Versions) != 1 || past.Versions[0].Value.Text != "old" {
		t.Errorf("the key has the versions %+v, and had %+v", now, past)
	}
	if page := get[shardPage](t, d, "shards?keyspace=default&table=orders"); !page.Placed || len(page.Shards) != 4 || page.Table.Shards != 4 {
		t.Errorf("the shards are %+v", page)
	}
	if page := get[clientPage](t, d, "clients"); !page.Known {
		t.Errorf("the load is unknown in a cluster whose directory is still that of its genesis: %+v", page)
	}
	check(t, table.Compact(t.Context(), 0))
	for parameters, want := range map[string]string{
		"table=orders&at=yesterday": "want a time with its zone", "at=-1m": "must be positive", "table=orders&at=2999-01-01T00:00:00Z": "has not reached",
		"table=orders&at=1h": "before the history", "table=order": "does not exist", "table=a/b": "not a valid table name",
	} {
		if w := send(d, httptest.NewRequest("GET", "http://localhost/api/keys?"+parameters, nil)); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: status %d: %s", parameters, w.Code, w.Body)
		}
	}
}

func TestTextOfAttributes(t *testing.T) {
	for want, v := range map[string]attr.Value{
		"<b>": attr.String("<b>"), "-12": attr.Int(-12), "/wA=": attr.Binary("\xff\x00"), "false": attr.Bool(false), "null": attr.Null{},
		`[{"N":"1"}]`: attr.List{attr.Int(1)}, `{"a":{"S":"b"}}`: attr.Map{"a": attr.String("b")},
	} {
		if got := string(dynamoitems.Text(v)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestTableIsNotIdleWhileOneOfItsGroupsIsSilent(t *testing.T) {
	t.Parallel()
	_, _, v := newConsole(t)
	all := health.ConfirmSources(v.Snapshot, map[int]control.Sources{0: {}, 1: {}})
	all.Unknown = []uint64{7}
	for group, want := range map[uint64]health.Rate{0: {}, 7: health.UnknownRate} {
		row := datasetRow{dataset: datasetOf("shop/tables/t/"), Groups: []uint64{group}, home: "shop/tables/t/"}
		if row.measure(all, true); row.Rate != want {
			t.Errorf("a table in group %d has the rate %v", group, row.Rate)
		}
	}
}

func TestDynamoDBTableIsFoundByItsLongName(t *testing.T) {
	t.Parallel()
	c, d, _ := newConsole(t)
	native := strings.Repeat("n", store.MaxStoredName)
	long, longer := strings.Repeat("L", store.MaxStoredName), strings.Repeat("l", 255)
	names := map[string]string{native: native, long: store.StoredName(long), longer: store.StoredName(longer)}
	for name, stored := range names {
		o := client.TableOptions{TableLayout: client.TableLayout{Shards: 1}}
		table, err := c.Client.CreateTable(t.Context(), stored, o)
		check(t, err)
		_, _, err = table.Put(t.Context(), kv.Put{Key: []byte(name)})
		check(t, err)
	}
	for name, stored := range names {
		if page := get[keyPage](t, d, "keys?table="+name); len(page.Keys) != 1 || page.Keys[0].Key.Text != name {
			t.Errorf("table %s has the keys %+v", name, page.Keys)
		}
		if page := get[shardPage](t, d, "shards?keyspace=default&table="+name); page.Table.Name != stored {
			t.Errorf("table %s has the page of %s", name, page.Table.Name)
		}
		if page := get[tablePage](t, d, "tables?find="+name); len(page.Tables) != 1 || page.Tables[0].Name != stored {
			t.Errorf("a search for %s finds %+v", name, page.Tables)
		}
	}
}
