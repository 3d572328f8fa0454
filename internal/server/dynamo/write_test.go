package dynamo_test

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// increment adds 1 to "n" of an item.
const increment = `{"TableName": "items", "Key": {"id": {"S": %q}}, "UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}}%s}`

func TestHotCounterCommitsInBatches(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	gateways := []*gateway{w.gateway(), w.gateway()}
	gateways[0].create(1, false)
	const callers, each = 64, 10
	seen := make([]int, callers*each)
	var all sync.WaitGroup
	for caller := range callers {
		all.Go(func() {
			g := gateways[caller%2]
			for i := range each {
				g.expect("ValidationException", "UpdateItem", `{"TableName": "items", "Key": {"id": {"S": "hot"}}, "UpdateExpression": "SET n = absent"}`)
				if n := g.do("UpdateItem", increment, "hot", `, "ReturnValues": "UPDATED_NEW"`).Attributes["n"].N; n != nil {
					seen[caller*each+i], _ = strconv.Atoi(*n)
				}
			}
		})
	}
	all.Wait()
	slices.Sort(seen)
	if seen[0] != 1 || seen[len(seen)-1] != callers*each || len(slices.Compact(seen)) != callers*each {
		t.Errorf("the callers have seen %v", seen)
	}
	if commits := w.rows("i")[0].Version; commits > callers*each/2 {
		t.Errorf("%d increments took %d commits", callers*each, commits)
	}
}

func TestPutNeverOverwritesAWriteThatItHasNotSeen(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	slow, quick := w.gateway(), w.gateway()
	quick.create(2, true)
	slow.put("a", "red")
	b := slow.breakAt(1, store.BeforeCommit)
	var writing sync.WaitGroup
	var a answer
	writing.Go(func() {
		a = slow.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": "a"}}, "ReturnValues": "ALL_OLD"}`)
	})
	b.await()
	quick.put("a", "blue")
	b.resume()
	writing.Wait()
	if old := a.Attributes["colour"].S; old == nil || *old != "blue" || w.checkEntries() != 0 {
		t.Errorf("the put has answered %s", a.Raw)
	}
}

func TestWriteIsNotTriedAgainAfterItsClientHasLeft(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	slow, quick := w.gateway(), w.gateway()
	quick.create(1, false)
	quick.put("a", "red")
	b := slow.breakAt(1, store.BeforeCommit)
	ctx, leave := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	writing.Go(func() { slow.send(slow.request("PutItem", putA, time.Now()).WithContext(ctx)) })
	b.await()
	leave()
	quick.put("a", "blue")
	b.resume()
	writing.Wait()
	if quick.get("a")["colour"].S == nil {
		t.Error("the abandoned put has overwritten a later one")
	}
}

// lossyOutbox drops a replica's replies while it is silent.
type lossyOutbox struct {
	host.Outbox
	silent *atomic.Bool
}

func (o lossyOutbox) ToClient(key auth.PublicKey, f *wire.Frame) {
	if !o.silent.Load() {
		o.Outbox.ToClient(key, f)
	}
}

func TestUnknownOutcomeIsStatus500AndIsNotRepeated(t *testing.T) {
	t.Parallel()
	var silent atomic.Bool
	cluster := startClusterWith(t, nil, node.Options{Behave: func(_ *message.Config, _ int, _ auth.Signer, next host.Outbox, _ func(message.Ticks, func())) (host.Outbox, error) {
		return lossyOutbox{next, &silent}, nil
	}})
	w, impatient := newWorld(t, cluster), cluster.Options
	impatient.Timeout = 2 * time.Second
	patient, g := w.gateway(), w.gatewayFor(impatient)
	patient.create(1, false)
	testcluster.Until(t, "a first write is done", func() bool { return g.try("PutItem", putA).Code == "" })
	for _, operation := range [][2]string{
		{"UpdateItem", fmt.Sprintf(increment, "a", "")},
		{"BatchWriteItem", `{"RequestItems": {"items": [{"PutRequest": {"Item": {"id": {"S": "b"}}}}]}}`},
	} {
		b := g.breakAt(1, store.BeforeCommit)
		var writing sync.WaitGroup
		var a answer
		writing.Go(func() { a = g.try(operation[0], "%s", operation[1]) })
		b.await()
		silent.Store(true)
		b.resume()
		writing.Wait()
		silent.Store(false)
		if a.Status != http.StatusInternalServerError {
			t.Fatalf("%s has answered %s", operation[0], a.Raw)
		}
	}
	testcluster.Until(t, "both writes have taken effect", func() bool { return patient.get("a")["n"].N != nil && patient.get("b") != nil })
	if n := patient.get("a")["n"].N; *n != "1" {
		t.Errorf("the counter is %s", *n)
	}
}

// transaction returns a request with count actions, in each of which %[1]d is its number.
func transaction(count int, action, rest string) string {
	var actions []string
	for i := range count {
		actions = append(actions, fmt.Sprintf(action, i))
	}
	return `{"TransactItems": [` + strings.Join(actions, ",") + `]` + rest + `}`
}

// It runs alone, because under the race detector other tests can slow it beyond the protocol's deadline of 7 s.
func TestTransactionOfAHundredItems(t *testing.T) {
	cluster := startCluster(t, nil)
	for _, shards := range []int{1, 256} {
		g := newWorld(t, cluster).gateway()
		g.create(shards, false)
		for range 2 {
			g.do("TransactWriteItems", "%s", transaction(100, `{"Update": `+fmt.Sprintf(increment, "a%[1]d", "")+`}`, `, "ClientRequestToken": "once"`))
		}
		a := g.do("TransactGetItems", "%s", transaction(100, `{"Get": {"TableName": "items", "Key": {"id": {"S": "a%d"}}}}`, ""))
		if ones := strings.Count(string(a.Raw), `"n":{"N":"1"}`); ones != 100 {
			t.Errorf("in %d shards, %d counters are 1", shards, ones)
		}
	}
}

func TestDefaultLimitsAdmitOrdinaryTransactions(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cluster := startCluster(t, nil)
	put := func(attributes string) string {
		return `{"Put": {"TableName": "items", "Item": {"id": {"S": "a%[1]d"}, ` + attributes + `}}}`
	}
	const token = `, "ClientRequestToken": "t"`
	for _, shards := range []int{1, 2, 8} {
		g := newWorld(t, cluster).gateway()
		g.create(shards, true)
		g.do("TransactWriteItems", "%s", transaction(100, put(`"colour": {"S": "c%[1]d"}`), token))
		if entries := g.checkEntries(); entries != 100 {
			t.Errorf("in %d shards, the index has %d entries", shards, entries)
		}
	}
	for shards, items := range map[int]int{1: 10, 2: 12} {
		g := newWorld(t, cluster).gateway()
		g.create(shards, false)
		large := put(`"pad": {"S": "` + strings.Repeat("x", 3_000_000/items) + `"}`)
		g.do("TransactWriteItems", "%s", transaction(items, large, token))
		restore := g.backUp()
		g.do("DeleteItem", `{"TableName": "items", "Key": {"id": {"S": "a0"}}}`)
		restore()
		if stored := len(g.rows("i")); stored != items {
			t.Errorf("in %d shards, %d of %d large items are stored", shards, stored, items)
		}
	}
	g := newWorld(t, cluster).gateway()
	g.create(1, false)
	a := g.expect("ValidationException", "TransactWriteItems", "%s", transaction(12, put(`"pad": {"S": "`+strings.Repeat("x", 300_000)+`"}`), ""))
	if !strings.Contains(a.Message, "max-request-bytes") {
		t.Errorf("3.6 MB in one shard get %s", a.Raw)
	}
}

func TestLimitsOfATransactionAreNamed(t *testing.T) {
	t.Parallel()
	g := newWorld(t, startCluster(t, map[string]string{"max-txn-ops": "150", "max-request-bytes": "2MiB"})).gateway()
	g.create(1, true)
	refused := func(limit string, count int, attributes string) {
		t.Helper()
		before := len(g.rows("x"))
		a := g.expect("ValidationException", "TransactWriteItems", "%s", transaction(count, `{"Put": {"TableName": "items", "Item": {"id": {"S": "a%[1]d"}, `+attributes+`}}}`, ""))
		if !strings.Contains(a.Message, limit) || g.checkEntries() != before {
			t.Errorf("want a refusal that names %q, got %s", limit, a.Raw)
		}
	}
	refused("max-txn-ops", 100, `"colour": {"S": "red"}`)
	refused("max-request-bytes", 8, `"pad": {"S": "`+strings.Repeat("x", 300<<10)+`"}`)
	refused("4 MB", 14, `"pad": {"S": "`+strings.Repeat("x", 300<<10)+`"}`)
	for i := range 100 {
		g.put(fmt.Sprint("a", i), fmt.Sprint("old", i))
	}
	refused("limit is 256", 100, `"colour": {"S": "new%[1]d"}`)
}

func TestTokenAppliesATransactionOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	first, second := w.gateway(), w.gateway()
	first.create(4, false)
	first.fill("a", 20, 0)
	request := transaction(2, `{"Update": `+fmt.Sprintf(increment, "a%[1]d", `, "ConditionExpression": "attribute_not_exists(n)"`)+`}`, `, "ClientRequestToken": "t"`)
	b := first.breakAt(1, store.BeforeCommit)
	var writing sync.WaitGroup
	writing.Go(func() { first.do("TransactWriteItems", "%s", request) })
	b.await()
	second.do("TransactWriteItems", "%s", request)
	b.resume()
	writing.Wait()
	if n := *first.get("a1")["n"].N; n != "1" {
		t.Fatalf("the counter is %s", n)
	}

	other := transaction(1, `{"Update": `+fmt.Sprintf(increment, "a%[1]d", "")+`}`, `, "ClientRequestToken": "t"`)
	age := func(token string, age time.Duration) {
		value := binary.BigEndian.AppendUint64(make([]byte, sha256.Size), uint64(time.Now().Add(-age).Unix()))
		_, _, err := w.table().Put(t.Context(), kv.Put{Key: schema.Token(token), Value: value})
		w.must(err)
	}
	age("t", 10*time.Minute-30*time.Second)
	first.expect("IdempotentParameterMismatchException", "TransactWriteItems", "%s", other)
	age("t", 11*time.Minute)
	first.do("TransactWriteItems", "%s", other)

	age("expired", 11*time.Minute)
	_, position := schema.Task("tokens")
	_, _, err := w.table().Put(t.Context(), kv.Put{Key: position, Value: []byte(`{"walk": {}}`)}) // a pass is under way
	w.must(err)
	first.maintain()
	testcluster.Until(t, "the old token is deleted", func() bool { return len(w.rows("t")) < 2 })
	if left := w.rows("t"); len(left) != 1 || string(left[0].Key) != string(schema.Token("t")) {
		t.Errorf("the tokens %v are left", left)
	}
}

func TestTokenIsStoredInTheFirstTableByName(t *testing.T) {
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	g.create(1, false)
	g.do("CreateTable", createWithKey, "later", "serial")
	g.do("TransactWriteItems", `{"TransactItems": [{"Put": {"TableName": "later", "Item": {"serial": {"N": "1"}}}}, {"Put": %s}], "ClientRequestToken": "t"}`, putA)
	g.expect("IdempotentParameterMismatchException", "TransactWriteItems", `{"TransactItems": [{"Put": %s}], "ClientRequestToken": "t"}`, putA)
}

func TestCancellationRestsOnReadsOfOneMoment(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	g, other := w.gateway(), w.gateway()
	g.create(4, false)
	g.put("a0", "red")
	b := g.breakAt(1, store.BeforeCommit)
	var writing sync.WaitGroup
	writing.Go(func() {
		g.do("TransactWriteItems", "%s", transaction(2, `{"Delete": {"TableName": "items", "Key": {"id": {"S": "a%d"}}, "ConditionExpression": "attribute_exists(id)"}}`, ""))
	})
	b.await()
	other.put("a1", "red")
	b.resume()
	writing.Wait()
}

func TestTTL(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	sweeper, g := w.gateway(), w.gateway()
	g.create(2, true)
	put := func(id, until string) {
		g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": %q}, "colour": {"S": "red"}, "until": %s}}`, id, until)
	}
	in := func(d time.Duration) string { return fmt.Sprintf(`{"N": "%d"}`, time.Now().Add(d).Unix()) }
	enable := func(on bool) {
		g.do("UpdateTimeToLive", `{"TableName": "items", "TimeToLiveSpecification": {"Enabled": %t, "AttributeName": "until"}}`, on)
	}
	put("future", in(time.Hour))
	put("ancient", in(-6*365*24*time.Hour))
	put("text", `{"S": "1"}`)
	put("renewed", in(-time.Minute))
	b := sweeper.breakAt(1, store.BeforeCommit)
	enable(true)
	sweeper.maintain()
	b.await()
	put("renewed", in(time.Hour))
	put("expired", in(-time.Minute))
	b.resume()
	testcluster.Until(t, "the item has expired", func() bool { return g.get("expired") == nil })
	if ids := idsOf(g.pages("Scan", "")); len(ids) != 4 || w.checkEntries() != 4 {
		t.Fatalf("the items %q are left", ids)
	}

	// A sweeper that is paused while the TTL is disabled deletes nothing afterwards.
	put("spared", in(time.Hour))
	b = sweeper.breakAt(2, store.BeforeCommit)
	sweeper.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": "spared"}, "until": %s}}`, in(-time.Minute))
	b.await()
	enable(false)
	testcluster.Until(t, "the TTL is disabled", func() bool {
		return sweeper.do("DescribeTimeToLive", `{"TableName": "items"}`).TimeToLiveDescription.TimeToLiveStatus == "DISABLED"
	})
	b.resume()
	sweeper.do("UpdateItem", increment, "spared", `, "ConditionExpression": "attribute_exists(id)"`) // it waits behind the sweeper's write
}

func TestTTLFollowsTheClustersClock(t *testing.T) {
	t.Parallel()
	const ahead = 30 * time.Minute // by which the gateway's clock is fast
	w := newWorld(t, startClusterWith(t, nil, node.Options{ClockError: func() time.Duration { return -ahead }}))
	g := w.gateway()
	g.create(1, false)
	for id, age := range map[string]time.Duration{"live": ahead / 2, "expired": 2 * ahead} {
		g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": %q}, "until": {"N": "%d"}}}`, id, time.Now().Add(-age).Unix())
	}
	g.do("UpdateTimeToLive", `{"TableName": "items", "TimeToLiveSpecification": {"Enabled": true, "AttributeName": "until"}}`)
	g.maintain()
	testcluster.Until(t, "a pass has ended", func() bool { return len(w.rows("wttl/position")) > 0 })
	if ids := idsOf(g.pages("Scan", "")); !slices.Equal(ids, []string{"live"}) {
		t.Errorf("the items %q are left", ids)
	}
}

func TestWritesThatWaitTooLongAreRefusedAndNotDone(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	single, transacting, other := w.gateway(), w.gateway(), w.gateway()
	other.create(1, false)
	alone := newWorld(t, w.cluster).gateway() // its first attempt finds no fence, and meets no other writer
	alone.create(1, false)
	update := fmt.Sprintf(increment, "a", "")
	refused := func(g *gateway, want, operation, body string) {
		if a := g.send(g.request(operation, body, time.Now())); !strings.Contains(string(a.Raw), want) {
			t.Errorf("%s: got %s, want %s", operation, a.Raw, want)
		}
	}
	var writing sync.WaitGroup
	first, second := single.breakAt(1, store.BeforeCommit), transacting.breakAt(1, store.BeforeCommit)
	writing.Go(func() { refused(single, "ThrottlingException", "UpdateItem", update) })
	writing.Go(func() {
		refused(transacting, "TransactionConflict", "TransactWriteItems", `{"TransactItems": [{"Update": `+update+`}]}`)
	})
	third := alone.breakAt(1, store.BeforeCommit)
	writing.Go(func() {
		refused(alone, "ThrottlingException", "TransactWriteItems", `{"TransactItems": [{"Update": `+update+`}]}`)
	})
	first.await()
	second.await()
	third.await()
	other.put("a", "red")
	refused(single, "ThrottlingException", "UpdateItem", update) // in the queue, for as long as the others may try
	first.resume()
	second.resume()
	third.resume()
	writing.Wait()
	if n := other.get("a")["n"].N; n != nil {
		t.Errorf("the counter is %s", *n)
	}
}
