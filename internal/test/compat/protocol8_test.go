package compat

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/kv"
)

func checkProtocol8(c *operated) {
	checkTimes(c.t, c.Dir)
	gateway := c.dynamoGateway(c.tagma, "client")
	checkStoredStream(gateway, c.Dir)
	checkProtocol8Contents(c, gateway)
	equal(c.t, ask[kv.AccessReply](c.t, connect(c.t, c.Dir, "vault").As(kv.Root), kv.Access{Do: kv.LoginList}).Names, kv.Root)
	c.requireNoEvidence()
}

func checkProtocol8Backup(c restoredBackup) {
	gateway := c.dynamoGateway(c.tagma, "client")
	gateway.enableTTL("orders")
	checkProtocol8Contents(c.operated, gateway)
}

// savedText returns a file of a fixture without its final newline.
func savedText(t *testing.T, dir, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name))
	check(t, err)
	return strings.TrimSpace(string(text))
}

// checkTimes reads the keyspace "default" as it was between its last two writes, and before the upgrade.
func checkTimes(t *testing.T, dir string) {
	c := connect(t, dir, "default")
	between := must(time.Parse(time.RFC3339, savedText(t, dir, "between")))
	revision, err := c.RevisionAt(t.Context(), between)
	check(t, err)
	equal(t, pairs(t, c, kv.Range{Interval: everything, Revision: revision}), "motd=one")
	if _, err := c.RevisionAt(t.Context(), between.Add(-time.Hour)); !errors.As(err, new(*client.TimeError)) {
		t.Errorf("a time before the upgrade gives %v", err)
	}
}

const streamsAPI = "DynamoDBStreams_20120810."

// checkStoredStream continues from the iterator that a consumer has saved, and from a checkpoint, and requires the
// records that it got then.
func checkStoredStream(g dynamoGateway, dir string) {
	type item map[string]struct{ S, N string }
	var got, want struct {
		Records []struct {
			EventID, EventName string
			Dynamodb           struct {
				Keys, OldImage, NewImage               item
				SequenceNumber, StreamViewType         string
				ApproximateCreationDateTime, SizeBytes int64
			}
		}
	}
	check(g.t, json.Unmarshal([]byte(savedText(g.t, dir, "records.json")), &want))
	check(g.t, json.Unmarshal(g.expect(streamsAPI+"GetRecords", savedText(g.t, dir, "iterator.json"), ""), &got))
	var events []string
	for _, r := range got.Records {
		events = append(events, r.EventName+" "+r.Dynamodb.OldImage["state"].S+">"+r.Dynamodb.NewImage["state"].S)
	}
	equal(g.t, events, "INSERT >new", "MODIFY new>paid", "REMOVE paid>")
	if !reflect.DeepEqual(got, want) {
		g.t.Errorf("the records are\n%+v, but were\n%+v", got, want)
	}

	arn, shardID := savedShard(g, dir)
	resume := fmt.Sprintf(`{"StreamArn": %q, "ShardId": %q,
		"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": %q}`,
		arn, shardID, want.Records[0].Dynamodb.SequenceNumber)
	iterator := g.expect(streamsAPI+"GetShardIterator", resume, "")
	got.Records = nil
	check(g.t, json.Unmarshal(g.expect(streamsAPI+"GetRecords", string(iterator), ""), &got))
	if !reflect.DeepEqual(got.Records, want.Records[1:]) {
		g.t.Errorf("after a checkpoint, the records are\n%+v, but were\n%+v", got.Records, want.Records[1:])
	}
	g.expect(streamsAPI+"DescribeStream", fmt.Sprintf(`{"StreamArn": %q}`, arn), shardID)
}

// savedShard returns the ARN and the shard ID for which v0.8 has issued the saved iterator.
// It spells out the formats of that release, so that it does not follow a change of the gateway's.
func savedShard(g dynamoGateway, dir string) (arn, shardID string) {
	var saved struct{ ShardIterator string }
	check(g.t, json.Unmarshal([]byte(savedText(g.t, dir, "iterator.json")), &saved))
	r := wire.NewReader(must(base64.RawURLEncoding.DecodeString(saved.ShardIterator)))
	r.U8()
	table, label := r.Bytes(255), r.Bytes(64)
	root, depth, prefix := r.U8(), r.U8(), r.U64()
	created := must(time.Parse("2006-01-02T15:04:05.000", string(label)))
	return fmt.Sprintf("arn:aws:dynamodb:us-east-1:111122223333:table/%s/stream/%s", table, label),
		fmt.Sprintf("shardId-%020d-%02x%016x%02x", created.UnixMilli(), root, prefix, depth)
}

// checkProtocol8Contents checks what both the node and its backup have.
func checkProtocol8Contents(c *operated, gateway dynamoGateway) {
	t := c.t
	equal(t, allPairs(t, c.Dir, "default"), "motd=two")
	checkOrders(gateway)

	orders := openStored(t, c.Dir, "orders")
	stored := ask[kv.ShardReply](t, connect(t, c.Dir, orders.Keyspaces()[0]), kv.GetShard{})
	if header, _ := shard.Decode(stored.Header); !header.Ordered {
		t.Errorf("the table's shards are not ordered: %+v", header)
	}
	if h := must(orders.History(t.Context())); h != (client.TableHistory{Period: client.KeepForever, Stream: 24 * time.Hour}) {
		t.Errorf("the table with a stream keeps %+v", h)
	}
	bank := openBank(t, c.Dir)
	checkBank(t, bank, 0)
	if h := must(bank.History(t.Context())); h != (client.TableHistory{Period: 48 * time.Hour}) {
		t.Errorf("the table keeps %+v", h)
	}

	long := connect(t, c.Dir, "long")
	deleted := ask[kv.DeleteReply](t, long, kv.DeleteRange{Interval: kv.Prefix([]byte("key"))}).Deleted
	equal(t, append(allPairs(t, c.Dir, "long"), fmt.Sprint(deleted, " deleted")), "asked=", "300 deleted")
}
