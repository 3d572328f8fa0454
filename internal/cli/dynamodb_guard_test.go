//go:build unix

package cli

import (
	"cmp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// createHashed creates a protected table with one item, in the layout that gateways use before protocol version 8.
func (d *dynamoTable) createHashed(name string) {
	_, err := d.client.CreateTable(d.Context(), name, client.TableOptions{TableLayout: client.TableLayout{Shards: 2, RouteSeparator: "/"}})
	d.must(err)
	key := schema.Key{Partition: []schema.Attribute{{Name: "id", Type: attr.TypeString}}}
	d.must(d.store.Create(d.Context(), &schema.Table{Name: name, Key: key, Protected: true}))
	d.output(redPen, "load - --keyspace dynamodb --table "+name)
}

// nativeWrites tries each way in which the Go client can change the rows of a table.
func (d *dynamoTable) nativeWrites(name string) map[string]error {
	ctx := d.Context()
	table, err := d.client.Table(ctx, name)
	d.must(err)
	route, err := table.Route(kv.Key(schema.Row))
	d.must(err)
	put, items := kv.Put{Key: []byte("k")}, kv.DeleteRange{Interval: schema.Items}
	errs := map[string]error{"PutAll": cmp.Or(table.PutAll(ctx, []kv.Put{put})...)}
	_, _, errs["Put"] = table.Put(ctx, put)
	_, _, errs["Delete"] = table.Delete(ctx, items)
	_, _, errs["nested Txn"] = table.Txn(ctx, kv.Txn{Else: []kv.Op{kv.Txn{Then: []kv.Op{put}}}})
	_, errs["Transact"] = d.client.Transact(ctx, d.client.Part(kv.Txn{Then: []kv.Op{put}}), table.Part(kv.Txn{Then: []kv.Op{put}}))
	errs["Update"] = table.Update(ctx, func(tx *client.Tx) error {
		tx.Put([]byte("a"), nil)
		tx.Put([]byte("b"), nil)
		return nil
	})
	_, _, errs["Route"] = route.Delete(ctx, kv.DeleteRange{Interval: kv.Key(schema.Row)})
	shard := d.client.Keyspace(table.Keyspaces()[0])
	_, _, errs["shard"] = shard.Delete(ctx, items)
	_, errs["Drop of a shard"] = shard.Execute(ctx, kv.Drop{})
	_, errs["As in a shard"] = shard.Execute(ctx, kv.As{User: "ann", Op: items})
	_, errs["Transact in a shard"] = d.client.Transact(ctx, d.client.Part(kv.Txn{Then: []kv.Op{put}}), shard.Part(kv.Txn{Then: []kv.Op{put}}))
	errs["Drop"] = table.Drop(ctx)
	errs["DeleteTable"] = d.client.DeleteTable(ctx, name)
	return errs
}

func TestNativeWritesToADynamoDBTableAreRefused(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	d.createHashed("hashed")
	for _, name := range []string{"stock", "hashed"} {
		table, refusal := " --keyspace dynamodb --table "+name, "is a DynamoDB table"
		d.expect("", "del --prefix i"+table, exitFailed, refusal)
		before := d.output("", "dump --raw"+table)
		d.expect("", "put k v"+table, exitFailed, refusal)
		d.expect("\nput k v"+table+"\nput k v\n", "txn", exitFailed, refusal)
		d.expect("", "bench --seconds 0.01 --callers 1"+table, exitFailed, refusal)
		d.expect(before, "load -"+table, exitFailed, refusal)
		d.expect("", "table delete "+name+" --keyspace dynamodb --yes", exitFailed, "deletion protection")
		for call, err := range d.nativeWrites(name) {
			if err == nil || client.Unknown(err) || !strings.Contains(err.Error(), refusal) {
				t.Errorf("%s in table %s returns %v", call, name, err)
			}
		}
		if after := d.output("", "dump --raw"+table); after != before {
			t.Errorf("table %s had the rows\n%s\nand has\n%s", name, before, after)
		}

		d.output("", "put k v --raw"+table)
		d.output("\nput k w\n", "txn --raw"+table)
		if got := d.output("", "del k --prev-kv --raw"+table); got != "1\nk\nw\n" {
			t.Errorf("del --raw prints %q", got)
		}
		d.output("", "table delete "+name+" --keyspace dynamodb --yes --raw")
	}

	d.output("", "table create stock --keyspace dynamodb --route-separator /")
	d.output("", `put m/ {"protected":true} $T`)
	d.output("key,value\nitem-1,book\n", "load - $T")
	d.output("", "del --prefix i $T")
	d.output("", "table delete stock --keyspace dynamodb --yes")
}
