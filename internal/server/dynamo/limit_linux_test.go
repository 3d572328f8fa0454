//go:build root

package dynamo_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/lab/netns"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// process is a gateway of its own.
type process struct {
	*testing.T
	testcluster.DynamoDB
}

// startLimited starts a gateway that the kernel kills at twice its budget. It believes that it has 64 cores.
func startLimited(t *testing.T, w *world, budget int64, flags ...string) process {
	procs, remove, err := netns.LimitMemory(2 * budget)
	if err != nil {
		t.Fatalf("this test needs root and the memory controller of cgroups: %v", err)
	}
	t.Cleanup(func() { w.must(remove()) })
	script := filepath.Join(t.TempDir(), "tagma")
	w.must(os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh -e\necho $$ > %q\nexec %q \"$@\"\n", procs, testcluster.Tagma(t)), 0o700))
	cli := testcluster.NewCLI(t, script, "GOMAXPROCS=64", "GOGC=", "GOMEMLIMIT=")
	flags = append(flags, "--dynamodb-keyspace", w.keyspace, "--max-memory", fmt.Sprint(budget))
	p := process{t, cli.DynamoDBGateway(w.cluster.Dir, flags...)}
	if limited, err := os.ReadFile(procs); !slices.Contains(strings.Fields(string(limited)), fmt.Sprint(p.Process.Pid())) {
		t.Fatalf("the limit applies to the processes %q (%v), and not to the gateway", limited, err)
	}
	return p
}

// burst counts the answers to concurrent calls by their errors.
func (p process) burst(callers int, operation, body string) map[string]int {
	var mu sync.Mutex
	var all sync.WaitGroup
	counts := map[string]int{}
	for range callers {
		all.Go(func() {
			status, text, err := p.Call(operation, body)
			code := "OK"
			if err != nil {
				code = "no answer"
			} else if status != http.StatusOK {
				_, code, _ = strings.Cut(string(text[:min(len(text), 200)]), "#")
				code, _, _ = strings.Cut(code, `"`)
			}
			mu.Lock()
			defer mu.Unlock()
			counts[code]++
		})
	}
	all.Wait()
	return counts
}

func (p process) peak() string {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process.Pid())) // it may have been killed
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	line, _, _ = strings.Cut(line, "\n")
	return strings.TrimSpace(line)
}

func numbered(format string, count int) string {
	parts := make([]string, count)
	for i := range parts {
		parts[i] = fmt.Sprintf(format, i)
	}
	return strings.Join(parts, ",")
}

func TestRootGatewaySurvivesFloodsAtTwiceItsBudget(t *testing.T) {
	w := newWorld(t, startCluster(t, nil))
	g := w.gateway()
	g.createHashed(8, true) // a scan of this layout asks all shards
	g.put("small", "blue")
	for i := range 100 {
		g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": "a%d"}, "colour": {"S": "red"}, "v": {"S": "%s"}}}`, i, strings.Repeat(`line\n`, 78000))
	}
	g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": "points"}, "v": {"L": [%s]}}}`, numbered(`{"M": {"t": {"N": "%d"}, "v": {"N": "1.5"}}}`, 25000))
	get := func(id string) string { return `{"TableName": "items", "Key": {"id": {"S": "` + id + `"}}}` }
	const absent = `{"ConditionCheck": {"TableName": "items", "Key": {"id": {"S": "a%d"}}, "ConditionExpression": "attribute_not_exists(id)", "ReturnValuesOnConditionCheckFailure": "ALL_OLD"}}`
	for _, budget := range []int64{256 << 20, 512 << 20} {
		t.Run(fmt.Sprint(budget>>20, "MiB"), func(t *testing.T) {
			p := startLimited(t, w, budget)
			for _, load := range []struct {
				callers         int
				operation, body string
			}{
				{1000, "GetItem", get("a0")}, // after small items, so it expects far too little
				{64, "GetItem", get("points")},
				{256, "Query", `{"TableName": "items"` + redItems + `}`},
				{512, "Scan", `{"TableName": "items"}`},
				{32, "BatchGetItem", `{"RequestItems": {"items": ` + keysOf("a", 100) + `}}`},
				{32, "TransactGetItems", `{"TransactItems": [` + numbered(`{"Get": `+get("a%d")+`}`, 5) + `]}`},
				{4, "TransactWriteItems", `{"TransactItems": [` + numbered(absent, 100) + `]}`},
			} {
				if counts := p.burst(1000, "GetItem", get("small")); counts["OK"] != 1000 {
					t.Fatalf("before %s, callers of a small item get %v", load.operation, counts)
				}
				counts := p.burst(load.callers, load.operation, load.body)
				t.Logf("%d × %s: %v; the peak so far is %s", load.callers, load.operation, counts, p.peak())
				served := "OK"
				if load.operation == "TransactWriteItems" { // its answer has 47 MB, which the smaller budget can never hold
					served = map[int64]string{256 << 20: "ValidationException", 512 << 20: "TransactionCanceledException"}[budget]
				}
				if counts[served]+counts["ThrottlingException"] != load.callers {
					t.Fatal("the gateway has died, has closed connections, or has given errors that SDKs do not repeat")
				}
				testcluster.Until(t, "it serves such a request again", func() bool { return p.burst(1, load.operation, load.body)[served] == 1 })
			}
		})
	}
}

// succeed sends a request once, and returns its answer.
func (p process) succeed(operation, body string) []byte {
	p.Helper()
	status, text, err := p.Call(operation, body)
	if err != nil || status != http.StatusOK {
		p.Fatalf("%s of %d bytes gets %.300s, %v", operation, len(body), text, err)
	}
	p.Logf("%s of %d bytes: the answer has %d; the peak so far is %s", operation, len(body), len(text), p.peak())
	return text
}

// drain repeats a batch with what it leaves over, as an application must.
func (p process) drain(operation, items string) {
	p.Helper()
	for items != "{}" {
		text := p.succeed(operation, `{"RequestItems":`+items+`}`)
		var left struct{ UnprocessedItems, UnprocessedKeys json.RawMessage }
		if err := json.Unmarshal(text, &left); err != nil || len(text) > 100<<20 {
			p.Fatalf("the answer has %d bytes (%v)", len(text), err)
		}
		items = string(left.UnprocessedItems) + string(left.UnprocessedKeys)
	}
}

// costlyElements take the most memory for their length in a request, in an item or in an answer. size is what DynamoDB counts for each in a list.
var costlyElements = []struct {
	text string
	size int
}{
	{strings.Repeat(`{"M":{"a":`, 28) + `{"S":""}` + strings.Repeat(`}}`, 28), 28*5 + 1},
	{`{"S":""}`, 1},
	{`{"N":"1e125"}`, 3},
}

func listOf(element string, count int) string {
	return `{"L":[` + strings.Repeat(element+",", count-1) + element + `]}`
}

func startWithDefaults(t *testing.T, w *world) process {
	return process{t, testcluster.NewCLI(t, testcluster.Tagma(t), "GOMEMLIMIT=").DynamoDBGateway(w.cluster.Dir, "--dynamodb-keyspace", w.keyspace)}
}

func TestRootDefaultBudgetTakesTheLargestBatches(t *testing.T) {
	w := newWorld(t, startCluster(t, nil))
	w.gateway().create(16, false)
	p := startWithDefaults(t, w)
	for _, e := range costlyElements {
		list := listOf(e.text, (16<<20/25-200)/(len(e.text)+1))
		p.drain("BatchWriteItem", `{"items":[`+numbered(`{"PutRequest":{"Item":{"id":{"S":"a%d"},"v":`+list+`}}}`, 25)+`]}`)
		p.drain("BatchGetItem", `{"items":`+keysOf("a", 25)+`}`)
	}
}

// Each item has its own table, because the limits of one shard are a listed difference.
func TestRootDefaultBudgetTakesTheLargestItemsAndTransactions(t *testing.T) {
	const itemSize, tables = 400<<10 - 100, 10 // which fill a transaction
	w := newWorld(t, startCluster(t, nil))
	g := w.gateway()
	for i := range tables {
		g.do("CreateTable", createWithKey, fmt.Sprint("large", i), "id")
	}
	p := startWithDefaults(t, w)
	const key = `"TableName":"large%d","Key":{"id":{"N":"1"}}`
	first := fmt.Sprintf(key, 0)
	for _, e := range costlyElements {
		list := listOf(e.text, itemSize/e.size)
		puts := min(tables, 16<<20/(len(list)+100))
		p.succeed("TransactWriteItems", `{"ClientRequestToken":"`+fmt.Sprint(e.size)+`","TransactItems":[`+
			numbered(`{"Put":{"TableName":"large%d","Item":{"id":{"N":"1"},"v":`+list+`}}}`, puts)+`]}`)
		for i := puts; i < tables; i++ {
			p.succeed("PutItem", fmt.Sprintf(`{"TableName":"large%d","Item":{"id":{"N":"1"},"v":%s},"ReturnValues":"ALL_OLD"}`, i, list))
		}
		p.succeed("TransactWriteItems", `{"TransactItems":[`+numbered(`{"Update":{`+key+`,"UpdateExpression":"SET w = id"}}`, tables)+`]}`)
		p.succeed("TransactGetItems", `{"TransactItems":[`+numbered(`{"Get":{`+key+`}}`, tables)+`]}`)
		p.succeed("UpdateItem", `{`+first+`,"UpdateExpression":"REMOVE w","ReturnValues":"ALL_NEW"}`)
		p.succeed("GetItem", `{`+first+`}`)
		p.succeed("Query", `{"TableName":"large0","KeyConditionExpression":"id = :id","ExpressionAttributeValues":{":id":{"N":"1"}}}`)
		p.succeed("Scan", `{"TableName":"large0"}`)
	}
}
