//go:build root

package dynamo_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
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
func startLimited(t *testing.T, w *world, budget int64) process {
	procs, remove, err := netns.LimitMemory(2 * budget)
	if err != nil {
		t.Fatalf("this test needs root and the memory controller of cgroups: %v", err)
	}
	t.Cleanup(func() { w.must(remove()) })
	script := filepath.Join(t.TempDir(), "tagma")
	w.must(os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh -e\necho $$ > %q\nexec %q \"$@\"\n", procs, testcluster.Tagma(t)), 0o700))
	cli := testcluster.NewCLI(t, script, "GOMAXPROCS=64", "GOGC=", "GOMEMLIMIT=")
	return process{t, cli.DynamoDBGateway(w.cluster.Dir, "--dynamodb-keyspace", w.keyspace, "--max-memory", fmt.Sprint(budget))}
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
				{64, "Scan", `{"TableName": "items"}`},
				{32, "BatchGetItem", `{"RequestItems": {"items": ` + keysOf("a", 100) + `}}`},
				{32, "TransactGetItems", `{"TransactItems": [` + numbered(`{"Get": `+get("a%d")+`}`, 5) + `]}`},
				{4, "TransactWriteItems", `{"TransactItems": [` + numbered(absent, 100) + `]}`},
			} {
				if counts := p.burst(1000, "GetItem", get("small")); counts["OK"] != 1000 {
					t.Fatalf("before %s, callers of a small item get %v", load.operation, counts)
				}
				counts := p.burst(load.callers, load.operation, load.body)
				t.Logf("%d × %s: %v; the peak so far is %s", load.callers, load.operation, counts, p.peak())
				if counts["no answer"] > 0 {
					t.Fatal("the gateway has died, or has closed connections")
				}
				testcluster.Until(t, "it serves such a request again", func() bool {
					counts := p.burst(1, load.operation, load.body)
					if load.operation == "TransactWriteItems" { // its answer has 47 MB, which the smaller budget can never hold
						return counts["TransactionCanceledException"]+counts["ValidationException"] == 1
					}
					return counts["OK"] == 1
				})
			}
		})
	}
}

// drain repeats a batch with what it leaves over, as an application must.
func (p process) drain(operation, items string) {
	for calls := 1; items != "{}"; calls++ {
		status, text, err := p.Call(operation, `{"RequestItems":`+items+`}`)
		var left struct{ UnprocessedItems, UnprocessedKeys json.RawMessage }
		if err != nil || status != http.StatusOK || json.Unmarshal(text, &left) != nil {
			p.Fatalf("%s of %d bytes gets %.300s, %v", operation, len(items), text, err)
		}
		p.Logf("%s of %d bytes, call %d: the answer has %d; the peak so far is %s", operation, len(items), calls, len(text), p.peak())
		items = string(left.UnprocessedItems) + string(left.UnprocessedKeys)
	}
}

func TestRootDefaultBudgetTakesTheLargestRequests(t *testing.T) {
	w := newWorld(t, startCluster(t, nil))
	w.gateway().create(16, false)
	p := process{t, testcluster.NewCLI(t, testcluster.Tagma(t), "GOMEMLIMIT=").DynamoDBGateway(w.cluster.Dir, "--dynamodb-keyspace", w.keyspace)}
	nested := strings.Repeat(`{"M":{"a":`, 28) + `{"S":""}` + strings.Repeat(`}}`, 28)
	for _, element := range []string{nested, `{"S":""}`, `{"N":"1e125"}`} {
		list := strings.Repeat(element+",", (16<<20/25-200)/(len(element)+1)-1) + element
		p.drain("BatchWriteItem", `{"items":[`+numbered(`{"PutRequest":{"Item":{"id":{"S":"a%d"},"v":{"L":[`+list+`]}}}}`, 25)+`]}`)
		p.drain("BatchGetItem", `{"items":`+keysOf("a", 25)+`}`)
	}
}
