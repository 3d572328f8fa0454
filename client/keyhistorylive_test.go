package client_test

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// historySource is a keyspace or a table.
type historySource interface {
	KeyHistory(ctx context.Context, key []byte, cursor string) (client.KeyHistory, error)
}

func wholeHistory(t *testing.T, from historySource, key []byte) (versions []kv.Event, pages int) {
	t.Helper()
	for cursor := ""; pages == 0 || cursor != ""; pages++ {
		page, err := from.KeyHistory(t.Context(), key, cursor)
		if err != nil {
			t.Fatal(err)
		}
		versions, cursor = append(versions, page.Versions...), page.Cursor
	}
	return versions, pages
}

func TestHistoryAndReceiptsNameEveryWriterDespiteALiar(t *testing.T) {
	t.Parallel()
	cluster := startNodes(t, 4, map[int]string{2: "lie"})
	c, ctx, key := open(t, cluster, time.Minute), t.Context(), []byte("k")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	table, err := c.CreateTable(ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 2}})
	check(err)
	route, err := table.Route(kv.Key(key))
	check(err)
	long := kv.Put{Key: key, Value: make([]byte, 150<<10)}
	for _, op := range []kv.Op{long, kv.DeleteRange{Interval: kv.Key(key), Expired: true}, long, long} {
		both := kv.Txn{Then: []kv.Op{op}}
		_, err := c.Transact(ctx, c.Part(both), table.Part(both))
		check(err)
	}
	for _, x := range []struct {
		source historySource
		holder *client.Client
	}{{c, c}, {table, route}} {
		versions, pages := wholeHistory(t, x.source, key)
		if len(versions) != 4 || pages != 2 {
			t.Fatalf("%d versions on %d pages", len(versions), pages)
		}
		for i, cause := range []kv.Cause{kv.CauseClient, kv.CauseClient, kv.CauseTTL, kv.CauseClient} {
			w := versions[i].Writer
			if w == nil || w.Client != kv.WriterKey(c.ControlPlane().Key()) || w.Cause != cause || time.Since(time.Unix(w.Second, 0)).Abs() > time.Hour {
				t.Errorf("version %d has the writer %+v", i, w)
			}
		}
		_, v, err := x.holder.KeyHistoryVerified(ctx, key, client.VerifyOptions{Receipt: true})
		check(err)
		r, err := client.VerifyReceipt(cluster.Genesis, v.Receipt, nil)
		check(err)
		if !reflect.DeepEqual(r.History.Versions, versions) || r.History.CompleteFrom != 1 || (r.Table != nil) != (x.holder == route) {
			t.Errorf("the receipt proves %d versions from revision %d, in the table %+v", len(r.History.Versions), r.History.CompleteFrom, r.Table)
		}
		_, _, v, err = x.holder.GetVerified(ctx, key, client.VerifyOptions{Receipt: true})
		check(err)
		r, err = client.VerifyReceipt(cluster.Genesis, v.Receipt, nil)
		check(err)
		if !reflect.DeepEqual(r.Writers, []*kv.Writer{versions[0].Writer}) {
			t.Errorf("the receipt of the key names %+v", r.Writers)
		}
	}
	page, err := c.KeyHistory(ctx, key, "")
	check(err)
	for name, cursor := range map[string]string{"other": page.Cursor, "k": "x"} {
		if _, err := c.KeyHistory(ctx, []byte(name), cursor); !errors.Is(err, client.ErrHistoryCursor) {
			t.Errorf("the history of %s with the cursor %s: %v", name, cursor, err)
		}
	}
}

func TestWritersAreRecordedFromTheUpgradeOn(t *testing.T) {
	t.Parallel()
	cluster := testcluster.Start(t, testcluster.PreviousGenesis(1), node.Options{})
	c, ctx, key := open(t, cluster, time.Minute), t.Context(), []byte("k")
	putAndRead := func() (writers []*kv.Writer) {
		_, revision, err := c.Put(ctx, kv.Put{Key: key})
		if err == nil {
			op := kv.Changes{From: kv.Position{Revision: 2}, To: revision, Writers: true}
			err = c.ControlPlane().ChangePages(ctx, op, kv.Key(key), func(events []kv.Event) error {
				for _, e := range events {
					writers = append(writers, e.Writer)
				}
				return nil
			})
		}
		if err != nil {
			t.Fatal(err)
		}
		return writers
	}
	if writers := putAndRead(); len(writers) != 1 || writers[0] != nil {
		t.Errorf("before the upgrade, the writers are %v", writers)
	}
	if _, err := c.KeyHistory(ctx, key, ""); err == nil || !strings.Contains(err.Error(), "tagma upgrade") {
		t.Errorf("before the upgrade, the history gives %v", err)
	}
	cluster.Upgrade()
	writers := putAndRead()
	versions, _ := wholeHistory(t, c, key)
	if len(writers) != 2 || writers[0] != nil || writers[1] == nil || len(versions) != 2 || *versions[0].Writer != *writers[1] || versions[1].Writer != nil {
		t.Errorf("after the upgrade, the writers are %v, and the history is %+v", writers, versions)
	}
}
