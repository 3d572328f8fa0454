package dynamo_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

func TestStreamHasOneRecordForEachChange(t *testing.T) {
	inVirtualTime(t, func(_ *testing.T, g *gateway) {
		g.maintain()
		c := g.createStreamed(2, bothImages)
		g.put("a", "red")
		g.put("a", "red")
		g.remove("absent")
		g.addIndex()
		g.awaitSettled()
		bubble.Advance(5 * time.Second)
		began := time.Now().Unix()
		g.put("a", "blue")
		g.expect("ConditionalCheckFailedException", "PutItem", `{"TableName": "items", "Item": {"id": {"S": "a"}}, "ConditionExpression": "attribute_not_exists(id)"}`)
		g.do("TransactWriteItems", "%s", transaction(6, `{"Put": {"TableName": "items", "Item": {"id": {"S": "t%d"}, "colour": {"S": "green"}}}}`, ""))
		g.do("BatchWriteItem", `{"RequestItems": {"items": [{"DeleteRequest": {"Key": {"id": {"S": "a"}}}}, {"PutRequest": {"Item": {"id": {"S": "b"}}}}]}}`)
		g.rows("i") // waits for the transactions
		want := []string{"INSERT a >red", "MODIFY a red>blue", "REMOVE a blue>", "INSERT b >"}
		for i := range 6 {
			want = append(want, fmt.Sprintf("INSERT t%d >green", i))
		}
		g.expectRecords(c.readAll(1), want...)
		ids := map[string]bool{}
		for _, r := range c.readAll(1000) {
			ids[r.EventID] = true
			if at := r.Dynamodb.ApproximateCreationDateTime; (at < began-4) != (r.String() == want[0]) || at > time.Now().Unix() || at < began-60 {
				g.Errorf("%s has the time %d, and the later writes began at %d", r, at, began)
			}
		}
		if len(ids) != len(want) {
			g.Errorf("%d records have %d IDs", len(want), len(ids))
		}
		for _, s := range c.shards() {
			c.checkSeeks(s)
		}
	})
}

// checkSeeks starts at and after each record of a shard.
func (c consumer) checkSeeks(s streamShard) {
	c.Helper()
	from := func(start, number string) string {
		records, _ := c.drain(c.seek("", s.ShardID, start, number), 1000)
		return fmt.Sprint(records)
	}
	all, _ := c.drain(c.seek("", s.ShardID, "TRIM_HORIZON", ""), 1000)
	if first := s.SequenceNumberRange.StartingSequenceNumber; from("AT_SEQUENCE_NUMBER", first) != fmt.Sprint(all) || from("LATEST", "") != "[]" {
		c.Errorf("shard %s has other records from its first number, or some after its latest", s.ShardID)
	}
	for i, r := range all[:min(len(all), 8)] {
		number := r.Dynamodb.SequenceNumber
		if at, after := from("AT_SEQUENCE_NUMBER", number), from("AFTER_SEQUENCE_NUMBER", number); at != fmt.Sprint(all[i:]) || after != fmt.Sprint(all[i+1:]) {
			c.Errorf("at %s come %.300s, and after it %.300s", r, at, after)
		}
	}
}

func TestViewsAndListsOfStreams(t *testing.T) {
	inVirtualTime(t, func(_ *testing.T, g *gateway) {
		g.create(1, false)
		var arns []string
		for _, view := range [][3]string{{"KEYS_ONLY", "keys", ">"}, {"NEW_IMAGE", "new", ">blue"}, {"OLD_IMAGE", "old", "red>"}, {bothImages, "stream", "red>blue"}} {
			g.defineStreamed(view[1], view[0])
			for _, colour := range []string{"red", "blue"} {
				g.do("PutItem", `{"TableName": %q, "Item": {"id": {"S": "a"}, "colour": {"S": %q}}}`, view[1], colour)
			}
			c := consumer{g, g.askStreams("", "ListStreams", `{"TableName": %q}`, view[1]).Streams[0].StreamArn}
			g.expectRecords(c.readAll(1000)[1:], "MODIFY a "+view[2])
			arns = append(arns, c.arn)
		}
		if listed := g.listStreams(""); !slices.Equal(listed, arns) {
			g.Errorf("the list is %q, want %q", listed, arns)
		}
		g.do("DeleteTable", `{"TableName": "keys"}`)
		g.defineStreamed("keys", bothImages)
		arns = slices.Insert(arns, 1, g.do("DescribeTable", `{"TableName": "keys"}`).Table.LatestStreamArn)
		if listed := g.listStreams(""); !slices.Equal(listed, arns) {
			g.Errorf("after a deletion, the list is %q, want %q", listed, arns)
		}
		g.askStreams(notFound, "ListStreams", `{"TableName": "unknown"}`)
		g.askStreams(invalid, "DescribeStream", `{"StreamArn": "items"}`)
		g.expect("UnknownOperationException", "ListStreams", `{}`)
	})
}

func (w *world) expectHeld(want time.Duration) {
	w.Helper()
	history, err := w.table().History(w.Context())
	if err != nil || history.Stream != want || history.Uneven {
		w.Errorf("the history is %+v (%v), want %s for the stream", history, err, want)
	}
}

func TestStreamHasTheWritesBetweenItsBeginningAndItsEnd(t *testing.T) {
	inVirtualTime(t, func(_ *testing.T, g *gateway) {
		g.createHashed(2, false)
		g.put("a", "before")
		g.do("UpdateTable", enableStream)
		first := g.latestStream()
		if first.status() != "ENABLING" || len(first.shards()) > 0 || g.schema().Format != schema.StreamFormat {
			g.Errorf("without a task, the stream is %s, and the schema %+v", first.status(), g.schema())
		}
		g.expect(invalid, "UpdateTable", enableStream)
		g.maintain()
		g.awaitActive()
		g.expectHeld(24 * time.Hour)
		g.put("a", "first")
		g.switchStream(disableStream)
		g.put("a", "between")
		second := g.switchStream(enableStream)
		g.put("a", "second")
		g.expectRecords(first.readAll(1000), "MODIFY a before>first")
		g.expectRecords(second.readAll(1000), "MODIFY a between>second")
		for _, s := range first.shards() {
			if first.status() != "DISABLED" || s.SequenceNumberRange.EndingSequenceNumber == "" {
				g.Errorf("the first stream is %s, with the shard %+v", first.status(), s)
			}
		}

		g.switchStream(disableStream)
		aged := g.schema()
		aged.Version = "AGED"
		for i := range aged.Streams {
			aged.Streams[i].Ended -= store.StreamRetention.Milliseconds()
		}
		_, _, err := g.table().Put(g.Context(), kv.Put{Key: schema.Row, Value: aged.Encode()})
		g.must(err)
		testcluster.Until(g, "the streams are removed", func() bool { return g.schema().Format == schema.Format })
		g.askStreams(notFound, "DescribeStream", `{"StreamArn": %q}`, second.arn)
		g.expectHeld(0)
		if rows := g.rows("m"); len(rows) != 1 {
			g.Errorf("%d rows are left beside the schema", len(rows)-1)
		}
	})
}

func TestEnablingAStreamCanBeCancelled(t *testing.T) {
	inVirtualTime(t, func(_ *testing.T, g *gateway) {
		g.create(1, false)
		g.maintain()
		held := g.breakAt(2, store.AfterWork)
		g.do("UpdateTable", enableStream)
		held.await()
		g.expectHeld(24 * time.Hour)
		g.do("UpdateTable", disableStream)
		held.resume()
		g.awaitActive()
		g.expectHeld(0)
		if arn := g.latestStream().arn; arn != "" {
			g.Errorf("the table has the stream %s", arn)
		}
	})
}

// The writer has cached a schema without the stream, and has gathered a batch when it learns of that.
func TestWritesOfAHotItemAreNotCombined(t *testing.T) {
	inVirtualTime(t, func(_ *testing.T, g *gateway) {
		g.create(1, false)
		g.maintain()
		writer := g.gateway()
		writer.put("a", "red")
		stopped := writer.breakAt(1, store.BeforeCommit)
		const writes = 24
		var writers sync.WaitGroup
		writers.Go(func() { // it fails without a commit, and so without learning of the stream
			writer.expect("ConditionalCheckFailedException", "DeleteItem", `{"TableName": "items", "Key": {"id": {"S": "a"}}, "ConditionExpression": "attribute_exists(n)"}`)
		})
		stopped.await()
		c := g.switchStream(enableStream)
		for range writes {
			writers.Go(func() {
				writer.do("UpdateItem", `{"TableName": "items", "Key": {"id": {"S": "a"}}, "UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}`)
			})
		}
		bubble.Advance(100 * time.Millisecond)
		stopped.resume()
		writers.Wait()
		records := c.readAll(1000)
		for i, r := range records {
			if n := *r.Dynamodb.NewImage["n"].N; n != strconv.Itoa(i+1) {
				g.Fatalf("record %d has the count %s", i+1, n)
			}
		}
		if len(records) != writes {
			g.Errorf("%d writes have %d records", writes, len(records))
		}
	})
}

// splitTo writes padded items until the table has so many shards, and returns their records.
func (g *grownTable) splitTo(shards int, colour string) (records []string) {
	table, operator := g.table(), testcluster.Admin(g, g.operator())
	for i := range 12 * shards {
		id := colour + strconv.Itoa(i)
		g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": %q}, "colour": {"S": %q}, "filler": {"S": %q}}}`, id, colour, strings.Repeat("x", 1000))
		records = append(records, fmt.Sprintf("INSERT %s >%s", id, colour))
	}
	g.cluster.Submit(operator, &directory.Configure{Name: directory.ShardBytesName, Value: "20KiB"})
	for found, end := 0, time.Now().Add(time.Hour); found < shards; bubble.Advance(5 * time.Second) {
		list, err := table.Shards(g.Context())
		g.must(err)
		if found = len(list); time.Now().After(end) {
			g.Fatalf("the table has %d shards", found)
		}
	}
	g.cluster.Submit(operator, &directory.Configure{Name: directory.ShardBytesName, Value: "1GiB"})
	bubble.Advance(10 * time.Second)
	return records
}

// recolour changes 12 items in one transaction, and returns their records.
func (g *gateway) recolour(from, to string) (records []string) {
	g.do("TransactWriteItems", "%s", transaction(12, `{"Put": {"TableName": "items", "Item": {"id": {"S": "t%d"}, "colour": {"S": "`+to+`"}}}}`, ""))
	g.rows("i") // waits for the transaction
	for i := range 12 {
		event := map[bool]string{true: "INSERT", false: "MODIFY"}[from == ""]
		records = append(records, fmt.Sprintf("%s t%d %s>%s", event, i, from, to))
	}
	return records
}

func TestLaggingConsumerFollowsSplits(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		g := startGrownTable(t, network)
		c := g.createStreamed(1, bothImages)
		root := c.shards()[0].ShardID
		want := g.recolour("", "red")
		begun := c.askStreams("", "GetRecords", `{"ShardIterator": %q, "Limit": 5}`, c.seek("", root, "TRIM_HORIZON", ""))
		want = append(want, g.splitTo(2, "one")...)
		ofRoot := slices.Clone(want)
		want = slices.Concat(want, g.recolour("red", "green"), g.splitTo(6, "two"), g.recolour("green", "blue"))

		c.gateway = g.world.gateway() // it knows of no split
		rest, next := c.drain(begun.NextShardIterator, 7)
		if g.expectRecords(append(begun.Records, rest...), ofRoot...); next != "" {
			g.Error("the root does not end")
		}
		g.expectRecords(c.readAll(1000), want...)
		g.expectRecords(c.readAll(5), want...)
		shards := c.shards()
		c.checkSeeks(shards[0])
		children := c.askStreams("", "DescribeStream", `{"StreamArn": %q, "ShardFilter": {"Type": "CHILD_SHARDS", "ShardId": %q}}`, c.arn, root).StreamDescription.Shards
		if ofRoot := slices.DeleteFunc(slices.Clone(shards), func(s streamShard) bool { return s.ParentShardID != root }); len(children) != 2 || !slices.Equal(children, ofRoot) {
			g.Errorf("the root has the children %v, want %v", children, ofRoot)
		}

		g.maintain()
		g.switchStream(disableStream)
		later := g.switchStream(enableStream)
		g.expectRecords(later.readAll(1000))
		if leaves := later.shards(); len(leaves) != (len(shards)+1)/2 || leaves[0].ParentShardID != "" {
			g.Errorf("a new stream has the shards %v", leaves)
		}
		g.expectRecords(c.readAll(1000), want...)

		leaves, err := g.table().Shards(g.Context())
		g.must(err)
		g.compact(leaves[len(leaves)-1].Keyspace)
		c.askStreams(trimmed, "GetRecords", `{"ShardIterator": %q}`, begun.NextShardIterator)
		c.seek(trimmed, root, "AFTER_SEQUENCE_NUMBER", begun.Records[0].Dynamodb.SequenceNumber)
		if left, next := c.drain(c.seek("", root, "TRIM_HORIZON", ""), 1000); len(left) > 0 || next != "" {
			g.Errorf("the root has %d records after one of its leaves was compacted", len(left))
		}
	})
}

// v0.8's `table compact --history PERIOD --yes` stored that period as the stream's.
func TestShortenedPeriodOfAStreamIsRestored(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		g.createStreamed(2, bothImages)
		g.maintain()
		for range 2 { // before and after the gateway's first visit
			g.must(g.table().ControlPlane().HoldHistory(g.Context(), time.Second))
			bubble.Advance(30 * tick)
			g.expectHeld(24 * time.Hour)
		}
	})
}

// compact compacts one shard of a table with a stream to its present revision.
func (w *world) compact(keyspace string) {
	w.Helper()
	w.must(w.table().ControlPlane().HoldHistory(w.Context(), 0))
	c := w.client.Keyspace(keyspace)
	now, err := c.Execute(w.Context(), kv.GetHistory{})
	w.must(err)
	w.must(c.Compact(w.Context(), now.Revision))
	w.must(w.table().ControlPlane().HoldHistory(w.Context(), store.StreamRetention))
}

func TestTrimHorizonFollowsTheCompactedRevision(t *testing.T) {
	inVirtualTime(t, func(_ *testing.T, g *gateway) {
		c := g.createStreamed(1, bothImages)
		g.expectHeld(24 * time.Hour)
		id := c.shards()[0].ShardID
		g.put("a", "red")
		records, lagging := c.drain(c.seek("", id, "TRIM_HORIZON", ""), 1000)
		g.put("a", "green")
		_, current := c.drain(lagging, 1000)
		g.compact(g.table().Keyspaces()[0])
		g.put("a", "blue")
		c.askStreams(trimmed, "GetRecords", `{"ShardIterator": %q}`, lagging)
		c.seek(trimmed, id, "AFTER_SEQUENCE_NUMBER", records[0].Dynamodb.SequenceNumber)
		records, _ = c.drain(current, 1000)
		g.expectRecords(records, "MODIFY a green>blue")
		g.expectRecords(c.readAll(1000), "MODIFY a green>blue")
	})
}

func TestRemovalOfAnExpiredItemIsTheServices(t *testing.T) {
	inVirtualTime(t, func(_ *testing.T, g *gateway) {
		g.maintain()
		c := g.createStreamed(1, "KEYS_ONLY")
		const setTTL = `{"TableName": "items", "TimeToLiveSpecification": {"Enabled": %t, "AttributeName": "until"}}`
		g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": "late"}, "until": {"N": "%d"}}}`, time.Now().Unix()-1)
		g.remove("late") // its time has passed, but a client deletes it
		g.do("UpdateTimeToLive", setTTL, true)
		for _, id := range []string{"expired", "deleted"} {
			g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": %q}, "until": {"N": "%d"}}}`, id, time.Now().Unix()+3)
		}
		g.remove("deleted")
		testcluster.Until(g, "the item has expired", func() bool { return g.get("expired") == nil })
		expectIdentities := func() {
			records := c.readAll(1000)
			g.expectRecords(records, "INSERT late >", "REMOVE late >", "INSERT expired >", "REMOVE expired >", "INSERT deleted >", "REMOVE deleted >")
			for _, r := range records {
				if service := r.UserIdentity.Type == "Service" && r.UserIdentity.PrincipalID == "dynamodb.amazonaws.com"; service != (r.String() == "REMOVE expired >") {
					g.Errorf("%s has the identity %+v", r, r.UserIdentity)
				}
			}
		}
		expectIdentities()
		g.do("UpdateTimeToLive", setTTL, false)
		expectIdentities()
	})
}

func TestRestoreEndsAStreamWithAnError(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	g.maintain()
	old := g.createStreamed(1, bothImages)
	g.put("a", "saved")
	restore, used := g.backUp(), map[string]bool{}
	for range 3 { // the same backup must give another generation each time
		g.put("a", "lost")
		id := old.shards()[0].ShardID
		if used[id] {
			g.Errorf("shard ID %s is that of an earlier stream", id)
		}
		used[id] = true
		records, iterator := old.drain(old.seek("", id, "TRIM_HORIZON", ""), 1000)
		restore()
		old.askStreams(notFound, "GetRecords", `{"ShardIterator": %q}`, iterator)
		old.askStreams(notFound, "DescribeStream", `{"StreamArn": %q}`, old.arn)
		old.seek(notFound, id, "TRIM_HORIZON", "")
		renewed := g.latestStream()
		g.awaitActive()
		renewed.seek(notFound, id, "TRIM_HORIZON", "")
		renewed.seek(notFound, renewed.shards()[0].ShardID, "AFTER_SEQUENCE_NUMBER", records[0].Dynamodb.SequenceNumber)
		g.put("a", "new")
		g.expectRecords(renewed.readAll(1000), "MODIFY a saved>new")
		old = renewed
	}
	g.expectHeld(24 * time.Hour)
}

// forge returns an iterator with another revision.
func forge(iterator string, revision uint64) string {
	raw, _ := base64.RawURLEncoding.DecodeString(iterator)
	binary.BigEndian.PutUint64(raw[len(raw)-8-4-8:], revision)
	return base64.RawURLEncoding.EncodeToString(raw)
}

func TestIteratorGrantsNothing(t *testing.T) {
	t.Parallel()
	cluster := startCluster(t, nil)
	w, operator := newWorld(t, cluster), testcluster.Admin(t, cluster.Options)
	g := w.gateway()
	g.maintain()
	g.create(1, false)
	g.defineStreamed("other", bothImages)
	g.put("a", "secret")
	g.remove("a")
	c := g.switchStream(enableStream)
	g.put("a", "red")
	id := c.shards()[0].ShardID
	iterator := c.seek("", id, "TRIM_HORIZON", "")
	confinedTo := func(table string) consumer {
		_, key, err := ed25519.GenerateKey(nil)
		w.must(err)
		cluster.Submit(operator, &directory.PutClient{Client: directory.Client{Key: auth.NewSigner(key).Public(), Name: table, Keyspaces: []string{w.keyspace + "/tables/" + table + "/*"}}})
		testcluster.Await(t, func() error {
			c, err := client.Open(client.Options{Genesis: cluster.Genesis, Key: key})
			w.must(err)
			defer c.Close()
			_, err = c.Keyspace(w.keyspace).Table(t.Context(), table)
			return err
		})
		return consumer{w.gatewayFor(client.Options{Genesis: cluster.Genesis, Key: key}), c.arn}
	}
	owner := confinedTo("items")
	g.expectRecords(owner.readAll(1000), "INSERT a >red")
	stranger := confinedTo("other")
	stranger.askStreams("AccessDeniedException", "GetRecords", `{"ShardIterator": %q}`, iterator)
	stranger.seek("AccessDeniedException", id, "LATEST", "")

	g.do("DeleteTable", `{"TableName": "items"}`)
	g.expectRecords(owner.readAll(1000), "INSERT a >red")
	stranger.askStreams("AccessDeniedException", "GetRecords", `{"ShardIterator": %q}`, iterator)

	c.askStreams(invalid, "GetRecords", `{"ShardIterator": %q}`, forge(iterator, 1))
	c.seek(invalid, id, "AT_SEQUENCE_NUMBER", "1"+strings.Repeat("0", 18)+"2"+strings.Repeat("0", 20))
	if records, _ := c.drain(forge(iterator, 1<<62), 1000); len(records) > 0 {
		t.Errorf("the future has the records %v", records)
	}
	c.askStreams(invalid, "GetRecords", `{"ShardIterator": %q}`, strings.Repeat(iterator, 100))
	c.askStreams(invalid, "GetRecords", `{"ShardIterator": %q, "Limit": 1001}`, iterator)
	for _, place := range []string{"00ffffffffffffffff40", "ff000000000000000000", "000000000000000000ff"} {
		c.seek(notFound, id[:len(id)-len(place)]+place, "LATEST", "")
	}
}

func TestRecordsReserveTheirMemory(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	c := g.createStreamed(1, bothImages)
	const items, padding = 12, 200_000
	g.fill("a", items, padding)
	start := c.seek("", c.shards()[0].ShardID, "TRIM_HORIZON", "")
	if a := g.within(&budget{limit: padding / 2}, getRecords, fmt.Sprintf(`{"ShardIterator": %q}`, start)); a.Code != "ThrottlingException" {
		t.Errorf("without the memory for a record: %.200s", a.Raw)
	}
	for limit, most := range map[int]int{3 << 20: 3, 64 << 20: 5} {
		seen := map[string]bool{}
		for iterator := start; len(seen) < items; {
			b, page := &budget{limit: limit}, streamAnswer{}
			a := g.within(b, getRecords, fmt.Sprintf(`{"ShardIterator": %q}`, iterator))
			g.must(json.Unmarshal(a.Raw, &page))
			if len(page.Records) == 0 || len(page.Records) > most || b.queued == 0 || b.used < len(a.Raw) || seen[page.Records[0].id()] {
				t.Fatalf("%d records have %d of %d bytes reserved: %.200s", len(page.Records), b.used, limit, a.Raw)
			}
			for _, r := range page.Records {
				seen[r.id()] = true
			}
			iterator = page.NextShardIterator
		}
	}
}
