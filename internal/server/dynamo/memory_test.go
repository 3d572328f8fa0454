package dynamo_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node"
)

// budget refuses as a gateway does, and records its use.
type budget struct {
	mu                sync.Mutex
	limit, used, peak int
	queued, largest   int // reads, and the bytes of the largest
	inQueue           int // reads that have not left
}

func (b *budget) Reserve(bytes int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+bytes > b.limit {
		return apierr.ErrNoMemory
	}
	b.used += bytes
	b.peak = max(b.peak, b.used)
	return nil
}

func (b *budget) Enter(_ context.Context, size func() int) (int, func(), error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queued++
	b.largest = max(b.largest, size())
	b.inQueue++
	return min(size(), b.limit/8), b.leave, nil
}

func (b *budget) leave() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inQueue--
}

func (g *gateway) within(b *budget, operation, body string) answer {
	r := g.request(operation, body, time.Now())
	a := g.send(r.WithContext(memory.WithMeter(r.Context(), b)))
	if b.inQueue != 0 {
		g.Errorf("%s keeps %d places in the queue of reads", operation, b.inQueue)
	}
	return a
}

func keysOf(prefix string, count int) string {
	keys := make([]string, count)
	for i := range keys {
		keys[i] = fmt.Sprintf(`{"id": {"S": "%s%d"}}`, prefix, i)
	}
	return `{"Keys": [` + strings.Join(keys, ",") + `]}`
}

func (g *gateway) itemsOf(a answer) (items map[string][]attr.JSONMap) {
	g.Helper()
	if err := json.Unmarshal(a.Responses, &items); err != nil {
		g.Fatalf("the answer is %.300s", a.Raw)
	}
	return items
}

func TestEveryReadReservesItsRowsAndItems(t *testing.T) {
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	g.create(1, true)
	const key = `"TableName": "items", "Key": {"id": {"S": "a0"}}`
	g.put("a0", "red")
	small := &budget{}
	if a := g.within(small, "GetItem", `{`+key+`}`); a.Item == nil || small.queued > 0 {
		t.Errorf("a small item needs memory: %s", a.Raw)
	}
	if b := (&budget{limit: 64 << 20}); g.within(b, "Scan", `{"TableName": "items"}`).Count != 1 || b.largest < 4<<20 {
		t.Errorf("after small items, a scan waits for only %d bytes", b.largest)
	}
	const stored, decoded = 20_000, 3 << 20
	const filter = `, "FilterExpression": "attribute_exists(v)"`
	g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": "a0"}, "colour": {"S": "red"}, "v": {"L": [%s{"M": {}}]}}}`, strings.Repeat(`{"M": {"a": {"S": "b"}}},`, 4000))
	for name, body := range map[string]string{
		"GetItem":            `{` + key + `}`,
		"BatchGetItem":       `{"RequestItems": {"items": {"Keys": [{"id": {"S": "a0"}}], "ProjectionExpression": "v"}}}`,
		"Scan":               `{"TableName": "items"` + filter + `}`,
		"Query":              `{"TableName": "items"` + redItems + filter + `}`,
		"UpdateItem":         `{` + key + `, "UpdateExpression": "SET w = colour"}`,
		"TransactGetItems":   `{"TransactItems": [{"Get": {` + key + `}}]}`,
		"TransactWriteItems": `{"TransactItems": [{"ConditionCheck": {` + key + `, "ConditionExpression": "attribute_exists(id)"}}]}`,
	} {
		if a := g.within(&budget{limit: decoded / 2}, name, body); a.Code != "ThrottlingException" {
			t.Errorf("%s without the memory for its item: %.200s", name, a.Raw)
		}
		full := &budget{limit: 64 << 20, used: 64<<20 - stored/2}
		if a := g.within(full, name, body); a.Code != "ThrottlingException" {
			t.Errorf("%s without the memory for its row: %.200s", name, a.Raw)
		}
		b := &budget{limit: 64 << 20}
		if a := g.within(b, name, body); a.Code != "" || b.largest < stored || b.peak < decoded {
			t.Errorf("%s has waited for %d bytes, reserved %d, and got %.200s", name, b.largest, b.peak, a.Raw)
		}
	}
	// Without a filter or a projection, these decode no items. They still need the memory for their rows and answers.
	for name, body := range map[string]string{
		"BatchGetItem": `{"RequestItems": {"items": ` + keysOf("a", 1) + `}}`,
		"Scan":         `{"TableName": "items"}`,
		"Query":        `{"TableName": "items"` + redItems + `}`,
	} {
		b := &budget{limit: decoded / 2}
		a := g.within(b, name, body)
		items := a.Count
		if name == "BatchGetItem" {
			items = len(g.itemsOf(a)["items"])
		}
		if items != 1 || b.peak < stored+2*len(a.Raw) {
			t.Errorf("%s without a filter has reserved %d bytes, and got %.200s", name, b.peak, a.Raw)
		}
		if a := g.within(&budget{limit: 2 * stored}, name, body); a.Code != "ThrottlingException" {
			t.Errorf("%s without the memory for its answer: %.200s", name, a.Raw)
		}
	}
}

func TestAnswersAreReservedFirst(t *testing.T) {
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	g.create(1, true)
	for i := range 6 { // each has 20 KB, and 120 KB as JSON
		g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": "a%d"}, "colour": {"S": "red"}, "v": {"S": "%s"}}}`, i, strings.Repeat(`\u0001`, 20_000))
	}
	const noAnswer, threeAnswers = 300 << 10, 1700 << 10
	const remove = `"TableName": "items", "Key": {"id": {"S": "a0"}}`
	const fail = remove + `, "ConditionExpression": "attribute_not_exists(id)", "ReturnValuesOnConditionCheckFailure": "ALL_OLD"`
	for _, c := range [][2]string{
		{"DeleteItem", `{` + remove + `, "ReturnValues": "ALL_OLD"}`},
		{"DeleteItem", `{` + fail + `}`},
		{"TransactWriteItems", `{"TransactItems": [{"Delete": {` + fail + `}}]}`},
	} {
		if a := g.within(&budget{limit: noAnswer}, c[0], c[1]); a.Code != "ThrottlingException" || g.get("a0") == nil {
			t.Errorf("%s without the memory for its answer: %.200s", c, a.Raw)
		}
	}
	for _, index := range []string{"", `, "IndexName": "colours"`} {
		first := g.within(&budget{limit: threeAnswers}, "Scan", `{"TableName": "items"`+index+`}`)
		rest := g.do("Scan", `{"TableName": "items"%s, "ExclusiveStartKey": %s}`, index, first.LastEvaluatedKey)
		if ids := idsOf([]answer{first, rest}); first.Count != 3 || len(ids) != 6 || len(slices.Compact(ids)) != 6 {
			t.Errorf("a page of %d items and the next have %q", first.Count, ids)
		}
	}
	a := g.within(&budget{limit: threeAnswers}, "BatchGetItem", `{"RequestItems": {"items": `+keysOf("a", 6)+`}}`)
	if read, left := len(g.itemsOf(a)["items"]), len(a.UnprocessedKeys["items"].Keys); read != 3 || left != 3 {
		t.Errorf("a batch has %d items, and leaves %d", read, left)
	}
	g.gateway().removeIndex()
	if a := g.within(&budget{limit: threeAnswers}, "Scan", `{"TableName": "items", "IndexName": "colours"}`); a.Code != "ValidationException" {
		t.Errorf("a short page of a deleted index: %.200s", a.Raw)
	}
}

func TestTasksReserveAndReleaseMemory(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	g.create(2, false)
	for i := range 8 { // only two of them can be decoded at once
		g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": "a%d"}, "colour": {"S": "red"}, "until": {"N": "%d"}, "v": {"L": [%s{"M": {}}]}}}`,
			i, time.Now().Unix()-60, strings.Repeat(`{"M": {}},`, 4000))
	}
	b := &budget{limit: 6 << 20}
	ctx, stop := context.WithCancel(memory.WithMeter(t.Context(), b))
	var running sync.WaitGroup
	running.Go(func() { g.server.Maintain(ctx) })
	g.addIndex()
	g.do("UpdateTimeToLive", `{"TableName": "items", "TimeToLiveSpecification": {"Enabled": true, "AttributeName": "until"}}`)
	g.awaitSettled()
	testcluster.Until(t, "the items expire", func() bool { return len(g.rows("i")) == 0 })
	stop()
	running.Wait()
	if b.peak < 4<<20 || b.used != 0 {
		t.Errorf("the tasks have reserved %d bytes, and keep %d", b.peak, b.used)
	}
}

func TestBatchesGoOnWithoutAGroup(t *testing.T) {
	testenv.Slow(t)
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		const half = directory.Space / 2
		genesis := testcluster.Genesis(2)
		genesis.Groups = []files.GenesisGroup{
			{Nodes: []int{0}, Ranges: directory.Ranges{{Hi: half}}},
			{ID: 1, Nodes: []int{1}, Ranges: directory.Ranges{{Lo: half, Hi: directory.Space}}},
		}
		cluster, _ := bubble.Create(t, network, genesis)
		cluster.Start(0, node.Options{})
		cluster.Start(1, node.Options{})
		w := newWorld(t, cluster)
		g, fresh := w.gateway(), w.gateway()
		g.create(32, false)
		g.fill("a", 60, 0)
		var reads []string
		for i := range 25 {
			g.do("CreateTable", createWithKey, fmt.Sprint("other", i), "serial")
			reads = append(reads, fmt.Sprintf(`"other%d": {"Keys": [{"serial": {"N": "1"}}]}`, i))
		}
		fresh.get("a0") // it knows only this table
		cluster.Stop(1)

		a := g.within(&budget{limit: 64 << 20}, "BatchGetItem", `{"RequestItems": {"items": `+keysOf("a", 60)+`}}`)
		read, left := g.itemsOf(a)["items"], a.UnprocessedKeys["items"].Keys
		if ids := slices.Compact(idsOf([]answer{{Items: read}, {Items: left}})); len(read) == 0 || len(left) == 0 || len(read)+len(left) != 60 || len(ids) != 60 {
			t.Fatalf("the answer is %s", a.Raw)
		}
		again, err := json.Marshal(a.UnprocessedKeys)
		w.must(err)
		if a := g.within(&budget{limit: 64 << 20}, "BatchGetItem", `{"RequestItems": `+string(again)+`}`); a.Code != "ThrottlingException" {
			t.Errorf("the keys that were left get %s", a.Raw)
		}
		a = fresh.within(&budget{limit: 64 << 20}, "BatchGetItem", `{"RequestItems": {"items": `+keysOf("a", 60)+`, `+strings.Join(reads, ",")+`}}`)
		if got := len(g.itemsOf(a)["items"]); got != len(read) || len(a.UnprocessedKeys) < 2 {
			t.Errorf("beside tables that cannot be opened, %d of %d items are read", got, len(read))
		}
	})
}
