package dynamo_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

const itemsTable = `{"TableName": "items"}`

// unlinked returns the number of deleted tables that have kept their shards.
func (w *world) unlinked() int {
	w.Helper()
	tables, err := w.client.ControlPlane().Unlinked(w.Context(), "")
	w.must(err)
	return len(tables)
}

// expireDeleted moves the end of their 24 hours into the past.
func (w *world) expireDeleted() {
	w.Helper()
	index := w.client.Keyspace(w.keyspace + "/tables")
	found, _, err := index.Range(w.Context(), kv.Range{Interval: kv.Prefix([]byte("items/deleted/"))})
	w.must(err)
	for _, entry := range found.KVs {
		past := regexp.MustCompile(`"until":\d+`).ReplaceAll(entry.Value, []byte(`"until":1`))
		_, _, err := index.Put(w.Context(), kv.Put{Key: entry.Key, Value: past})
		w.must(err)
	}
}

func TestStreamOutlivesItsTable(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		old := g.createStreamed(2, bothImages)
		want, rows := g.recolour("", "red"), g.table()
		g.do("DeleteTable", itemsTable)
		deleted := time.Now()

		g.expect(notFound, "DescribeTable", itemsTable)
		g.expect(notFound, "PutItem", `{"TableName": "items", "Item": {"id": {"S": "late"}}}`)
		names, err := g.client.Tables(t.Context())
		if listed := g.do("ListTables", `{}`).TableNames; len(listed)+len(names) > 0 || err != nil {
			t.Errorf("the tables are %v and %v (%v)", listed, names, err)
		}
		_, err = g.client.ControlPlane().OpenTables(t.Context())
		g.must(err)
		old.gateway = g.gateway()
		old.maintain()
		for _, s := range old.shards() {
			if old.status() != "DISABLED" || s.SequenceNumberRange.EndingSequenceNumber == "" {
				t.Errorf("the stream is %s, with the shard %+v", old.status(), s)
			}
		}
		g.expectRecords(old.readAll(5), want...)
		if listed := g.listStreams(`, "TableName": "items"`); !slices.Equal(listed, []string{old.arn}) {
			t.Errorf("the streams are %q", listed)
		}

		next := g.createStreamed(1, bothImages)
		g.put("t0", "new")
		bubble.Advance(30 * tick) // rounds must not remove anything yet
		g.expectRecords(next.readAll(1000), "INSERT t0 >new")
		g.expectRecords(old.readAll(1000), want...)
		unlinked, err := g.client.ControlPlane().Unlinked(t.Context(), "items")
		if len(unlinked) != 1 || unlinked[0].Until.Sub(deleted).Round(time.Minute) != 24*time.Hour {
			t.Fatalf("the deleted tables are %+v (%v)", unlinked, err)
		}

		g.expireDeleted()
		testcluster.Until(g, "the deleted table is purged", func() bool { return g.unlinked() == 0 })
		old.askStreams(notFound, "DescribeStream", `{"StreamArn": %q}`, old.arn)
		if left, _, err := rows.Range(t.Context(), kv.Range{Interval: schema.Items}); err == nil {
			t.Errorf("the shards still serve %d items", len(left.KVs))
		}
		g.expectRecords(next.readAll(1000), "INSERT t0 >new")
	})
}

func TestNoGatewayServesTheItemsOfADeletedTable(t *testing.T) {
	testenv.Slow(t)
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		g.create(2, false)
		g.put("a", "old")
		beforeStream, afterStream, writer := g.gateway(), g.gateway(), g.gateway()
		beforeStream.get("a")
		g.maintain()
		old := g.switchStream(enableStream)
		afterStream.get("a")
		writer.put("b", "old")
		g.do("DeleteTable", itemsTable)
		g.create(1, false)
		g.put("a", "new")
		writer.put("b", "new")
		for i, reader := range []*gateway{beforeStream, afterStream} {
			if colour := *reader.get("a")["colour"].S; colour != "new" {
				t.Errorf("gateway %d reads the %s item", i, colour)
			}
		}
		g.expectRecords(old.readAll(1000), "INSERT b >old")
	})
}

// itemReads has a request of each kind that can return an item. The verb is for its ID.
var itemReads = map[string]string{
	"GetItem":          `{"TableName": "items", "Key": {"id": {"S": %q}}}`,
	"BatchGetItem":     `{"RequestItems": {"items": {"Keys": [{"id": {"S": %q}}]}}}`,
	"TransactGetItems": `{"TransactItems": [{"Get": {"TableName": "items", "Key": {"id": {"S": %q}}}}]}`,
	"Query": `{"TableName": "items", "KeyConditionExpression": "id = :id",
		"ExpressionAttributeValues": {":id": {"S": %q}}}`,
	"DeleteItem": `{"TableName": "items", "Key": {"id": {"S": %q}}, "ConditionExpression": "attribute_not_exists(id)",
		"ReturnValuesOnConditionCheckFailure": "ALL_OLD"}`,
}

// itemReader is a gateway that has read a crimson item.
type itemReader struct {
	*gateway
	id string
}

// readApartFromSchema makes a table whose schema is in the second group, and reads an item that is in the first.
func readApartFromSchema(t *testing.T, cluster *testcluster.Cluster, homeInSecond bool) itemReader {
	for {
		g := newWorld(t, cluster).gateway()
		if inSecondGroup(g.keyspace+"/tables/items/") != homeInSecond {
			continue
		}
		g.createStreamed(4, bothImages)
		table, s := g.table(), g.schema()
		isSecond := func(row []byte) bool { return inSecondGroup(table.Keyspaces()[table.ShardOf(row)]) }
		for i := range 32 {
			id := strconv.Itoa(i)
			row, err := s.RowOfItem(attr.Map{"id": attr.String(id)})
			g.must(err)
			if isSecond(schema.Row) && !isSecond(row) {
				g.put(id, "crimson")
				impatient := cluster.Options
				impatient.Timeout = 3 * time.Second
				reader := itemReader{g.gatewayFor(impatient), id}
				reader.get(id)
				return reader
			}
		}
	}
}

func TestDeletedTableIsNotServedWhileItsSchemaIsDown(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	cluster := startTwoGroups(t)
	live := readApartFromSchema(t, cluster, false)
	homeUp, homeDown := readApartFromSchema(t, cluster, false), readApartFromSchema(t, cluster, true)
	for _, r := range []itemReader{homeUp, homeDown} {
		r.world.gateway().do("DeleteTable", itemsTable)
	}
	cluster.Stop(4, 5)
	var all sync.WaitGroup
	for operation, format := range itemReads {
		all.Go(func() {
			if a := live.try(operation, format, live.id); !strings.Contains(string(a.Raw), "crimson") {
				t.Errorf("%s of the live table gives %s", operation, a.Raw)
			}
			homeUp.expect(notFound, operation, format, homeUp.id)
			for range 2 { // the second follows a recheck that has failed
				a := homeDown.send(homeDown.request(operation, fmt.Sprintf(format, homeDown.id), time.Now()))
				if strings.Contains(string(a.Raw), "crimson") {
					t.Errorf("%s of the deleted table gives %s", operation, a.Raw)
				}
			}
		})
	}
	all.Wait()
}

func TestOverdueDeletedTableWaitsForAGateway(t *testing.T) {
	testenv.Slow(t)
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		g.createStreamed(1, bothImages)
		g.do("DeleteTable", itemsTable)
		if waiting := g.waiting(); len(waiting) != 0 {
			t.Errorf("within the 24 hours, the waiting tables are %v", waiting)
		}
		g.expireDeleted()
		if waiting := g.waiting(); len(waiting) != 1 || !strings.Contains(waiting[0].Work, "expired stream") {
			t.Errorf("after the 24 hours, the waiting tables are %v", waiting)
		}
	})
}

func TestAnotherGatewayFinishesADeletionAndKeepsTheStream(t *testing.T) {
	testenv.Slow(t)
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		old := g.createStreamed(1, bothImages)
		g.put("a", "red")
		stopped, ended := g.breakAt(1, store.InDrop), make(chan answer)
		go func() { ended <- g.do("DeleteTable", itemsTable) }()
		stopped.await()
		old.gateway = g.gateway()
		g.expectRecords(old.readAll(1000), "INSERT a >red")
		old.defineStreamed("items", bothImages)
		old.put("a", "new")
		stopped.resume()
		<-ended
		g.expectRecords(old.readAll(1000), "INSERT a >red")
		g.expectRecords(g.latestStream().readAll(1000), "INSERT a >new")
	})
}

func TestOldestStreamOfAnOftenDeletedTableExpiresEarly(t *testing.T) {
	testenv.Slow(t)
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		var arns []string
		for range 9 {
			arns = append(arns, g.createStreamed(1, bothImages).arn)
			g.do("DeleteTable", itemsTable)
		}
		g.maintain()
		testcluster.Until(g, "a stream is evicted", func() bool {
			return g.counterValue("tagma_dynamodb_evicted_streams_total") == 1
		})
		if listed := g.listStreams(""); !slices.Equal(listed, arns[1:]) || g.unlinked() != 8 {
			t.Errorf("the streams are\n%s", strings.Join(listed, "\n"))
		}
	})
}

func TestDeletionAtTheQuotaLosesNoRecord(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cluster := startCluster(t, nil)
	g := newWorld(t, cluster).gateway()
	c := g.createStreamed(1, bothImages)
	g.fill("a", 8, 1000)
	quota := &directory.Configure{Name: directory.QuotaSetting + g.keyspace + "/tables/items/*", Value: "4KiB"}
	cluster.Submit(testcluster.Admin(t, cluster.Options), quota)
	testcluster.Until(t, "the quota applies", func() bool {
		return g.try("PutItem", `{"TableName": "items", "Item": {"id": {"S": "b"}}}`).Code == invalid
	})
	if a := g.expect(invalid, "DeleteTable", itemsTable); !strings.Contains(a.Message, "`tagma table delete`") {
		t.Errorf("the refusal is %s", a.Raw)
	}
	if records := c.readAll(1000); len(records) < 8 || c.status() != "ENABLED" {
		t.Errorf("the stream is %s, and has %d records", c.status(), len(records))
	}
}

func TestPurgeSparesARestoredTable(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	first := g.createStreamed(2, bothImages)
	g.put("a", "first")
	restoreFirst := g.backUp()
	g.do("DeleteTable", itemsTable)
	g.createStreamed(1, bothImages)
	g.put("a", "second")
	restoreSecond := g.backUp() // it has the shards of both tables
	g.put("a", "changed")
	restoreSecond()
	if colour := *g.get("a")["colour"].S; colour != "second" {
		t.Errorf("the second table has returned with the %s item", colour)
	}
	first.askStreams(notFound, "DescribeStream", `{"StreamArn": %q}`, first.arn)
	g.do("DeleteTable", itemsTable)
	restoreFirst()
	g.expireDeleted()
	g.maintain()
	testcluster.Until(g, "the deleted tables are purged", func() bool { return g.unlinked() == 0 })
	if colour := *g.get("a")["colour"].S; colour != "first" {
		t.Errorf("the first table has returned with the %s item", colour)
	}
}

func TestNoWriteFollowsTheEndOfADeletedTablesStream(t *testing.T) {
	testenv.Slow(t)
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		old := g.createStreamed(4, bothImages)
		writer, rows := g.gateway(), g.table()
		var id string // of an item outside the schema's shard, so that only a fence stops its writes
		for i, s := 0, g.schema(); id == ""; i++ {
			row, err := s.RowOfItem(attr.Map{"id": attr.String(strconv.Itoa(i))})
			g.must(err)
			if rows.ShardOf(row) != rows.ShardOf(schema.Row) {
				id = strconv.Itoa(i)
			}
		}
		writer.put(id, "red")
		fences := func() int {
			found, _, err := rows.Range(t.Context(), kv.Range{Interval: schema.Fences})
			g.must(err)
			return len(found.KVs)
		}
		if fences() == 0 {
			t.Fatal("the write has set no fence")
		}
		ended := make(chan answer)
		go func() { ended <- g.do("DeleteTable", itemsTable) }()
		testcluster.Until(g, "the stream has ended", func() bool {
			pair, _, err := rows.Get(t.Context(), schema.Row)
			g.must(err)
			s, err := schema.Decode(pair.Value)
			g.must(err)
			return !s.RecordsWrites()
		})
		if left := fences(); left > 0 {
			t.Errorf("%d fences would still admit a delayed write", left)
		}
		writer.expect(notFound, "PutItem", `{"TableName": "items", "Item": {"id": {"S": %q}}}`, id)
		<-ended
		g.expectRecords(old.readAll(1000), "INSERT "+id+" >red")
	})
}

// The gateway has cleared the fences of an earlier table, and then finds the next one of that name marked.
func TestLateDeletionStopsTheWritersOfTheNextTable(t *testing.T) {
	testenv.Slow(t)
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		g.create(1, false)
		deletion, deleted := g.breakAt(1, store.BeforeDrop), make(chan answer)
		go func() { deleted <- g.do("DeleteTable", itemsTable) }()
		deletion.await()

		writer := g.gateway()
		writer.defineStreamed("items", bothImages)
		next := writer.latestStream()
		writer.put("a", "red")
		write, refused := writer.breakAt(1, store.BeforeCommit), make(chan answer)
		go func() {
			refused <- writer.expect(notFound, "PutItem", `{"TableName": "items", "Item": {"id": {"S": "a"}}}`)
		}()
		write.await()

		marked := g.schema() // as by a gateway that fails right after the mark
		marked.Deleting = true
		marked.RenewVersion()
		_, _, err := g.table().Put(t.Context(), kv.Put{Key: schema.Row, Value: marked.Encode()})
		g.must(err)
		deletion.resume()
		<-deleted
		write.resume()
		<-refused
		g.expectRecords(next.readAll(1000), "INSERT a >red")
	})
}

// The restore of a group can bring back the schema from before the deletion, while the name stays free.
func TestDeletedTableWithARestoredSchemaHasNoStream(t *testing.T) {
	testenv.Slow(t)
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		old := g.createStreamed(1, bothImages)
		rows, saved := g.table(), g.schema().Encode()
		g.do("DeleteTable", itemsTable)
		if listed := g.listStreams(""); !slices.Equal(listed, []string{old.arn}) {
			t.Fatalf("after the deletion, the streams are %q", listed)
		}
		_, _, err := rows.Put(t.Context(), kv.Put{Key: schema.Row, Value: saved})
		g.must(err)
		if listed := g.listStreams(""); len(listed) > 0 {
			t.Errorf("after the restore, the streams are %q", listed)
		}
		old.askStreams(notFound, "DescribeStream", `{"StreamArn": %q}`, old.arn)
	})
}
