package surface

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// TestReleasedSurfaceOfProtocol8 covers what the eighth release added.
func TestReleasedSurfaceOfProtocol8(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	o := &observer{t: t, tagma: testcluster.Tagma(t), dir: t.TempDir()}
	o.run("", "init --dir cluster --nodes 1", "--base-port", fmt.Sprint(testport.Range(t, 1)))
	o.dir += "/cluster"
	testcluster.Attach(t, o.dir).Start(0, o.tagma)
	o.cli().Output("status", "--wait")
	o.thePast()
	o.streams()
	compat.Superset(t, "testdata/protocol8", o.facts)
}

func (o *observer) thePast() {
	o.each("table create notes --shards 1 --history 48h", "put a one --table notes")
	at := time.Now().Add(2 * time.Second).UTC().Format(time.RFC3339)
	testcluster.Await(o.t, func() error { return o.cli().Run("get", "a", "--table", "notes", "--at", at).Check(0, "one") })
	o.each("put a two --table notes", "put b new --table notes")
	for _, line := range []string{"get a --table notes", "dump --table notes", "revert --table notes", "revert --table notes --yes"} {
		o.run("", line, "--at", at)
	}
	o.each("revert --table notes --cancel", "table compact notes --history 72h", "defrag --table notes")
}

func (o *observer) streams() {
	const api = "DynamoDBStreams_20120810."
	gateway := o.cli().DynamoDBGateway("client")
	var named struct {
		TableDescription  struct{ LatestStreamArn string }
		StreamDescription struct{ Shards []struct{ ShardID string } }
		ShardIterator     string
	}
	call := func(operation, fields string) {
		check(o.t, json.Unmarshal(o.dynamoDB(gateway, operation, fields), &named))
	}
	call("CreateTable", orders+definition+`,"StreamSpecification":{"StreamEnabled":true,"StreamViewType":"NEW_AND_OLD_IMAGES"}`)
	call("PutItem", orders+`,"Item":`+order)
	o.each("dump --keyspace dynamodb --table orders --format dynamodb")
	call("DeleteItem", oneOrder)
	stream := fmt.Sprintf(`"StreamArn":%q`, named.TableDescription.LatestStreamArn)
	call(api+"ListStreams", orders)
	call(api+"DescribeStream", stream)
	for _, shard := range named.StreamDescription.Shards {
		call(api+"GetShardIterator", fmt.Sprintf(`%s,"ShardId":%q,"ShardIteratorType":"TRIM_HORIZON"`, stream, shard.ShardID))
		call(api+"GetRecords", fmt.Sprintf(`"ShardIterator":%q`, named.ShardIterator))
	}
}
