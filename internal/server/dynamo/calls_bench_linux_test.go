package dynamo_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/tool/load"
)

// benchCallers keep the gateway busy. With a single one, much of its CPU time goes into waking threads.
const benchCallers = 16

// orderLine is an element of a list in the benchmark's documents.
const orderLine = `{"M":{"article":{"S":"A-10442"},"count":{"N":"3"},"price":{"N":"19.99"},"gift":{"BOOL":false}}}`

func orderWith(lines int) string {
	return `"customer":{"S":"Ada Lovelace"},"placed":{"N":"1799548800"},"tags":{"SS":["express","paid"]},` +
		`"lines":{"L":[` + strings.Repeat(orderLine+",", lines-1) + orderLine + `]}`
}

// BenchmarkGatewayCPU reports the CPU time that a gateway's process takes for a call to a table of one shard.
// The kernel counts that time in steps of 10 ms, so use -benchtime 1000x or more.
func BenchmarkGatewayCPU(b *testing.B) {
	cluster := startCluster(b, nil)
	for _, shape := range []struct{ name, attributes string }{
		{"flat", `"owner":{"S":"owner-17"},"data":{"B":"` + strings.Repeat("AP8x", 43) + `"}`}, // as in package bench
		{"order", orderWith(3)},
		{"long-order", orderWith(100)},
	} {
		b.Run(shape.name, func(b *testing.B) {
			w := newWorld(b, cluster)
			g := w.gateway()
			g.create(1, false)
			put := `{"TableName":"items","Item":{"id":{"S":"item-%030d"},` + shape.attributes + `}}`
			for i := range 150 {
				g.do("PutItem", put, i)
			}
			cli := testcluster.NewCLI(b, testcluster.Tagma(b))
			process := cli.DynamoDBGateway(cluster.Dir, "--dynamodb-keyspace", w.keyspace)
			process.Transport = &http.Transport{MaxIdleConnsPerHost: benchCallers}
			b.Run("Scan", func(b *testing.B) {
				measureCalls(b, process, "Scan", func(int) string { return `{"TableName":"items","Limit":100}` })
			})
			b.Run("PutItem", func(b *testing.B) {
				measureCalls(b, process, "PutItem", func(caller int) string { return fmt.Sprintf(put, caller) })
			})
		})
	}
}

func measureCalls(b *testing.B, gateway testcluster.DynamoDB, operation string, body func(caller int) string) {
	call := func(body string) {
		if status, text, err := gateway.Call(operation, body); err != nil || status != http.StatusOK {
			b.Errorf("the answer is %.300s, %v", text, err)
		}
	}
	cpuSeconds := func() float64 {
		seconds, ok := load.CPUSeconds([]int{gateway.Process.Pid()})
		if !ok {
			b.Fatal("the gateway's CPU time cannot be read")
		}
		return seconds
	}
	call(body(0)) // which opens the table
	before, calls := cpuSeconds(), make(chan struct{})
	var callers sync.WaitGroup
	for caller := range benchCallers {
		callers.Go(func() {
			own := body(caller)
			for range calls {
				call(own)
			}
		})
	}
	for b.Loop() {
		calls <- struct{}{}
	}
	close(calls)
	callers.Wait()
	b.ReportMetric((cpuSeconds()-before)*1e6/float64(b.N), "gateway-µs/op")
}
