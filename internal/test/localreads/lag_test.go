package localreads

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// lagging is the zone that world.isolate cuts off.
const lagging = 2

// longAge outlasts a test's lag, unless the test waits for it.
const longAge = 30 * time.Second

func TestOnlyReadsThatAllowItAreStale(t *testing.T) {
	run(t, func(w *world) {
		writer, plain, stale := w.gateway(0, settings{}), w.gateway(lagging, settings{}), w.gateway(lagging, settings{staleReads: longAge})
		writer.createTable()
		writer.put("a", "old")
		plain.warmUp("a")
		stale.warmUp("a")
		w.isolate()
		writer.putItem("a", "new")
		revision, written := writer.putKey("a", "new"), time.Now()

		for _, r := range readers { // first, because the reads that follow teach the gateway to avoid its replicas
			stale.equal(r.name, r.read(stale, "a", false), "old")
		}
		stale.equal("a serializable range at a revision that the near replicas lack", stale.rangeAt("a", false, revision), "new")
		for _, r := range readers {
			plain.equal(r.name, r.read(plain, "a", false), "new")
			stale.equal("a consistent "+r.name, r.read(stale, "a", true), "new")
		}
		stale.equal("TransactGetItems", stale.transactGet("a"), "new")

		w.pass(longAge - time.Since(written) + time.Millisecond)
		for _, r := range readers {
			stale.equal("a later "+r.name, r.read(stale, "a", false), "new")
		}
	})
}

func TestStaleReadsSeeTheGatewaysOwnWrites(t *testing.T) {
	run(t, func(w *world) {
		s := w.gateway(lagging, settings{staleReads: longAge})
		s.createTable()
		s.put("a", "old")
		s.warmUp("a")
		w.isolate()
		s.put("a", "new")
		for _, r := range readers {
			s.equal(r.name, r.read(s, "a", false), "new")
		}
	})
}

func TestStaleReadsSeeATransactionThatTheGatewayHasRepeated(t *testing.T) {
	run(t, func(w *world) {
		writer, s := w.gateway(0, settings{}), w.gateway(lagging, settings{staleReads: longAge})
		writer.createTable()
		writer.put("a", "old")
		s.warmUp("a")
		w.isolate()
		for _, g := range []*site{writer, s} {
			g.do("TransactWriteItems", `{"ClientRequestToken": "once", "TransactItems": [{"Update": {`+theItem+`, `+ifValue+`}}]}`, "a", "old")
		}
		s.equal("GetItem", s.getItem("a", false), "next")
	})
}

const (
	theItem = `"TableName": "items", "Key": {"id": {"S": %q}}`
	ifValue = `"UpdateExpression": "SET v = :next", "ConditionExpression": "v = :v", "ExpressionAttributeValues": {":next": {"S": "next"}, ":v": {"S": %q}}`
)

// writesAfterAChange each write an item that another gateway has changed to "new", while the near replicas have the old value.
var writesAfterAChange = []struct {
	old   string
	write func(s *site, id string)
	want  string
}{
	{"old", func(s *site, id string) { s.do("UpdateItem", `{`+theItem+`, `+ifValue+`}`, id, "new") }, "next"},
	{"old", func(s *site, id string) {
		s.expect("ConditionalCheckFailedException", "UpdateItem", `{`+theItem+`, `+ifValue+`}`, id, "old")
	}, "new"},
	{"old", func(s *site, id string) {
		s.do("TransactWriteItems", `{"ClientRequestToken": %q, "TransactItems": [{"Update": {`+theItem+`, `+ifValue+`}}]}`, id, id, "new")
	}, "next"},
	{"old", func(s *site, id string) {
		s.equal("DeleteItem", s.do("DeleteItem", `{`+theItem+`, "ReturnValues": "ALL_OLD"}`, id).Attributes.Value.S, "new")
	}, ""},
	{strings.Repeat("x", 210<<10), func(s *site, id string) { // both values together are too large
		s.do("UpdateItem", `{`+theItem+`, "UpdateExpression": "SET w = v"}`, id)
	}, "new"},
}

func TestWritesAreLinearizableBesideLaggingReplicas(t *testing.T) {
	run(t, func(w *world) {
		writer := w.gateway(0, settings{})
		writer.createTable()
		var writes []func()
		for _, flags := range []settings{{}, {staleReads: longAge}} {
			for _, c := range writesAfterAChange { // a gateway each, because after one write it no longer believes these replicas
				s := w.gateway(lagging, flags)
				id := fmt.Sprint("item-", w.gateways)
				s.putItem(id, "first")
				s.putItem(id, c.old)
				writes = append(writes, func() {
					writer.putItem(id, "new")
					c.write(s, id)
					s.equal("a read after the write of "+id, writer.getItem(id, true), c.want)
				})
			}
		}
		w.pass(time.Second)
		w.isolate()
		concurrently(writes)
	})
}

func concurrently(calls []func()) {
	var all sync.WaitGroup
	for _, call := range calls {
		all.Go(call)
	}
	all.Wait()
}

// An attempt that rests on an old value costs a commit, which takes longer than the quorum read that it saves.
func TestHotItemCostsOnlyOneAttemptOnAnOldValue(t *testing.T) {
	run(t, func(w *world) {
		writer, s := w.gateway(0, settings{}), w.gateway(lagging, settings{})
		writer.createTable()
		s.putItem("hot", "first")
		s.putItem("hot", "second")
		var took [2]time.Duration
		for i := range took {
			w.pass(2 * time.Second)
			repair := w.isolate()
			writer.putItem("hot", "theirs")
			began := time.Now()
			s.putItem("hot", "ours")
			took[i] = time.Since(began)
			repair()
		}
		if took[1] > took[0]-roundTrips[lagging][0] {
			w.Errorf("the first write takes %v, and the second %v, so both have lost a commit", took[0], took[1])
		}
	})
}

func TestNewIndexIsReadByQuorum(t *testing.T) {
	run(t, func(w *world) {
		writer, s := w.gateway(0, settings{}), w.gateway(lagging, settings{staleReads: longAge})
		const red = `{"TableName": "items", "IndexName": "values", "KeyConditionExpression": "v = :v", "ExpressionAttributeValues": {":v": {"S": "red"}}}`
		writer.createTable()
		writer.put("a", "red")
		s.warmUp("a")
		repair := w.isolate()
		writer.do("UpdateTable", `{"TableName": "items", "AttributeDefinitions": [{"AttributeName": "v", "AttributeType": "S"}], "GlobalSecondaryIndexUpdates":
			[{"Create": {"IndexName": "values", "KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}], "Projection": {"ProjectionType": "ALL"}}}]}`)
		for writer.do("DescribeTable", `{"TableName": "items"}`).Table.GlobalSecondaryIndexes[0].IndexStatus != "ACTIVE" {
			w.pass(100 * time.Millisecond)
		}
		s.do("DescribeTable", `{"TableName": "items"}`)
		w.pass(6 * time.Second) // for which that read by quorum may make the gateway avoid its replicas
		s.equal("a query of a new index", valuesOf(s.do("Query", red).Items), "red")

		repair()
		w.pass(longAge)
		s.warmUp("a")
		w.isolate()
		writer.putItem("a", "blue")
		s.equal("a query of an older index", valuesOf(s.do("Query", red).Items), "red")

		writer.do("UpdateTable", `{"TableName": "items", "GlobalSecondaryIndexUpdates": [{"Delete": {"IndexName": "values"}}]}`)
		s.expect("ValidationException", "Query", red) // the schema is never stale
	})
}

func TestProofsKeepTheirPlace(t *testing.T) {
	run(t, func(w *world) {
		verified, stale := w.gateway(0, settings{staleReads: time.Second, verifiedReads: true}), w.gateway(0, settings{staleReads: time.Second})
		stale.putKey("a", "old")
		w.pass(5 * time.Second) // for a checkpoint
		for _, s := range []*site{verified, stale} {
			s.takeReads()
			s.equal("a serializable range", s.rangeOf("a", false), "old")
			if reads, _ := s.takeReads(); (reads == 0) != s.verifiedReads {
				w.Errorf("with %+v, a serializable range takes %d Reads", s.settings, reads)
			}
		}
		w.cluster.Stop(1, 2, 3, 4, 5)
		for range 2 { // before the gateway has noticed the outage, and afterwards
			verified.equal("a serializable range without a quorum", verified.rangeOf("a", false), "old")
			w.pass(5 * time.Second)
		}
	})
}

// A replica could still prove its last checkpoint, which is all that a gateway without a bound asks for.
func TestStaleReadsKeepTheirBoundWithoutAQuorum(t *testing.T) {
	run(t, func(w *world) {
		unbounded, bounded := w.gateway(0, settings{}), w.gateway(0, settings{staleReads: time.Second})
		bounded.putKey("a", "old")
		bounded.equal("a serializable range", bounded.rangeOf("a", false), "old")
		w.pass(5 * time.Second) // for a checkpoint
		w.cluster.Stop(1, 2, 3, 4, 5)
		for range 2 { // before the gateway has noticed the outage, and afterwards
			r, err := bounded.etcd.Range(w.Context(), &pb.RangeRequest{Key: []byte("a"), Serializable: true})
			if !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
				w.Errorf("5 s after its last quorum, a gateway with a bound of 1 s answers %v, %v", r, err)
			}
			unbounded.equal("a serializable range without a bound", unbounded.rangeOf("a", false), "old")
			w.pass(5 * time.Second)
		}
	})
}
