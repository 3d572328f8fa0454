package dynamo_test

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// createWithKey makes a table with a name, whose key is a number with a name.
const createWithKey = `{"TableName": %q, "BillingMode": "PAY_PER_REQUEST", "KeySchema": [{"AttributeName": %q, "KeyType": "HASH"}], "AttributeDefinitions": [{"AttributeName": %[2]q, "AttributeType": "N"}]}`

func TestGatewayFollowsARecreatedTable(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	reader, writer, other := w.gateway(), w.gateway(), w.gateway()
	reader.expect("ResourceNotFoundException", "GetItem", `{"TableName": "items", "Key": {"id": {"S": "a"}}}`)
	other.create(2, false)
	writer.put("a", "red")
	reader.get("a")
	other.do("DeleteTable", `{"TableName": "items"}`)
	other.create(2, false)
	writer.put("b", "red")
	if reader.get("a") != nil || reader.get("b") == nil {
		t.Error("a gateway still uses the deleted table")
	}
	other.do("DeleteTable", `{"TableName": "items"}`)
	other.do("CreateTable", createWithKey, "items", "serial")
	writer.do("PutItem", `{"TableName": "items", "Item": {"serial": {"N": "1"}}}`)
	reader.do("TransactGetItems", `{"TransactItems": [{"Get": {"TableName": "items", "Key": {"serial": {"N": "1"}}}}]}`)
}

func TestOneOfManyCreatorsWins(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	var winners atomic.Int32
	var all sync.WaitGroup
	for _, key := range []string{"a", "b", "c", "d"} {
		g := w.gateway()
		all.Go(func() {
			switch a := g.try("CreateTable", createWithKey, "items", key); a.Code {
			case "":
				winners.Add(1)
				g.do("PutItem", `{"TableName": "items", "Item": {%q: {"N": "1"}}}`, key)
			case "ResourceInUseException":
			default:
				t.Errorf("%s", a.Raw)
			}
		})
	}
	all.Wait()
	if winners.Load() != 1 {
		t.Errorf("%d creators have won", winners.Load())
	}
}

func TestNoTableIsCreatedInAKeyspaceWithAuthentication(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	g := w.gateway()
	g.do("CreateTable", createWithKey, "items", "serial")
	secret, err := client.NewSecret(t.Context(), "secret")
	w.must(err)
	for _, op := range []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: secret}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root}} {
		_, err = w.client.Execute(t.Context(), op)
		w.must(err)
	}
	enable := kv.Access{Do: kv.AccessEnable}
	if _, err = w.client.Execute(t.Context(), enable); err == nil || !strings.Contains(err.Error(), "DynamoDB's API cannot use") {
		t.Errorf("beside a DynamoDB table: %v", err)
	}
	g.do("DeleteTable", `{"TableName": "items"}`)
	_, err = w.client.Execute(t.Context(), enable)
	w.must(err)
	g.expect("AccessDeniedException", "CreateTable", createWithKey, "items", "serial")
}

func TestInterruptedDeletionIsFinished(t *testing.T) {
	t.Parallel()
	cluster := startCluster(t, nil)
	interruptions := map[string]func(*world){
		"marked": func(w *world) {
			s := w.schema()
			s.Deleting, s.Version = true, "marked"
			_, _, err := w.table().Put(w.Context(), kv.Put{Key: schema.Row, Value: s.Encode()})
			w.must(err)
		},
		"without its schema's shard": func(w *world) {
			shard, err := w.table().Route(kv.Key(schema.Row))
			w.must(err)
			_, err = shard.Execute(w.Context(), kv.Drop{Lock: true})
			w.must(err)
		},
	}
	for name, interrupt := range interruptions {
		for _, finisher := range []string{"CreateTable", "DeleteTable", "task"} {
			t.Run(name+"/"+finisher, func(t *testing.T) {
				w := newWorld(t, cluster)
				g := w.gateway()
				g.create(4, false)
				id := w.table().ID()
				interrupt(w)
				if a := g.do("DescribeTable", `{"TableName": "items"}`); a.Table.TableStatus != "DELETING" {
					t.Errorf("%s", a.Raw)
				}
				g.expect("ResourceNotFoundException", "PutItem", `{"TableName": "items", "Item": {"id": {"S": "a"}}}`)
				if name == "marked" {
					g.expect("ResourceInUseException", "UpdateTable", `{"TableName": "items", "DeletionProtectionEnabled": true}`)
				}
				if finisher == "task" {
					g.maintain()
				} else {
					g.do(finisher, createWithKey, "items", "serial")
				}
				testcluster.Until(t, "the old table is gone", func() bool {
					table, err := w.client.Table(t.Context(), "items")
					return errors.Is(err, client.ErrNoTable) || (err == nil && table.ID() != id)
				})
			})
		}
	}
}

func TestLongNamesAreListedInOrder(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	g, long := w.gateway(), strings.Repeat("m", 63)
	names := []string{"aaa", long, long + "a", long + "b", long + strings.Repeat("c", 192), long + "d", "zzz"}
	for _, name := range names {
		g.do("CreateTable", createWithKey, name, "serial")
	}
	_, err := w.client.CreateTable(t.Context(), "native", client.TableOptions{})
	w.must(err)
	g.expect("ResourceInUseException", "CreateTable", createWithKey, "native", "serial")
	for i, after := range names[:len(names)-1] {
		if got := g.do("ListTables", `{"Limit": 2, "ExclusiveStartTableName": %q}`, after).TableNames; !slices.Equal(got, names[i+1:min(i+3, len(names))]) {
			t.Errorf("after %s come %q", after, got)
		}
	}
}

func TestKeyspaceMustLeaveRoomForNames(t *testing.T) {
	for _, keyspace := range []string{"", strings.Repeat("k", 200)} {
		if _, err := dynamo.New(dynamo.Options{Keyspace: keyspace}); err == nil {
			t.Errorf("keyspace %q is accepted", keyspace)
		}
	}
}

func TestFullTableCanBeEmptiedAndDeleted(t *testing.T) {
	t.Parallel()
	cluster := startCluster(t, nil)
	w := newWorld(t, cluster)
	g := w.gateway()
	g.create(2, true)
	g.fill("a", 20, 10<<10)
	g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": "expired"}, "colour": {"S": "red"}, "until": {"N": "%d"}}}`, time.Now().Unix()-60)
	g.do("UpdateTimeToLive", `{"TableName": "items", "TimeToLiveSpecification": {"Enabled": true, "AttributeName": "until"}}`) // so no fence fits
	cluster.Submit(testcluster.Admin(t, cluster.Options), &directory.Configure{Name: directory.QuotaSetting + w.keyspace + "/tables/items/*", Value: "4KiB"})
	table := w.table()
	for shard := range table.Keyspaces() {
		key := []byte("?")
		for table.ShardOf(key) != shard {
			key = append(key, '?')
		}
		testcluster.Until(t, "the quota applies", func() bool {
			_, _, err := table.Put(t.Context(), kv.Put{Key: key})
			return errors.Is(err, client.ErrNoSpace)
		})
	}
	if a := g.expect("ValidationException", "PutItem", putA); !strings.Contains(a.Message, "quota") {
		t.Errorf("%s", a.Raw)
	}
	for i := range 20 {
		g.do("DeleteItem", `{"TableName": "items", "Key": {"id": {"S": "a%d"}}}`, i)
	}
	g.maintain()
	testcluster.Until(t, "the item has expired", func() bool { return len(w.rows("i")) == 0 })
	w.checkEntries()
	g.do("DeleteTable", `{"TableName": "items"}`)
	g.expect("ResourceNotFoundException", "DescribeTable", `{"TableName": "items"}`)
}

// A table that is restored under another name has the ID of the original.
func TestRestoredCopyIsAnotherTable(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	g := w.gateway()
	g.create(2, false)
	g.put("a", "red")
	w.backUpAs("copy")()
	g.do("TransactWriteItems", `{"TransactItems": [{"Put": {"TableName": "items", "Item": {"id": {"S": "b"}}}}, {"Delete": {"TableName": "copy", "Key": {"id": {"S": "a"}}}}]}`)
	if g.get("a") == nil {
		t.Error("a transaction's delete in the copy has gone to the original")
	}

	var all sync.WaitGroup
	for _, table := range slices.Repeat([]string{"items", "copy"}, 20) {
		all.Go(func() { g.do("UpdateItem", strings.Replace(increment, "items", table, 1), "hot", "") })
	}
	all.Wait()
	for _, table := range []string{"items", "copy"} {
		if a := g.do("GetItem", `{"TableName": %q, "Key": {"id": {"S": "hot"}}}`, table); !strings.Contains(string(a.Raw), `{"N":"20"}`) {
			t.Errorf("after 20 increments, %s has %s", table, a.Raw)
		}
	}
}

func TestSlowDeletionSparesARestoredTable(t *testing.T) {
	t.Parallel()
	cluster := startCluster(t, nil)
	for _, x := range []struct {
		step     store.Step
		finished bool // by another gateway, before the restore
	}{{store.BeforeDrop, true}, {store.InDrop, true}, {store.InDrop, false}} {
		w := newWorld(t, cluster)
		slow, other := w.gateway(), w.gateway()
		other.create(2, false)
		other.put("a", "red")
		restore := w.backUp()
		b := slow.breakAt(1, x.step)
		var deleting sync.WaitGroup
		deleting.Go(func() { slow.do("DeleteTable", `{"TableName": "items"}`) })
		b.await()
		if x.finished {
			other.do("DeleteTable", `{"TableName": "items"}`)
		}
		restore()
		b.resume()
		deleting.Wait()
		if slow.get("a") == nil {
			t.Errorf("%+v: the restored item is gone", x)
		}
	}
}
