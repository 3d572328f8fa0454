package dynamo_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/tool/load"
)

// BenchmarkReadsOfManyItems reports the CPU time of a gateway's process for each call. GetItem is there for comparison.
func BenchmarkReadsOfManyItems(b *testing.B) {
	for _, shards := range []int{1, 16} {
		b.Run(fmt.Sprint("shards=", shards), func(b *testing.B) {
			w := newWorld(b, startCluster(b, nil))
			g := w.gateway()
			g.create(shards, true)
			g.fill("a", 100, 100)
			cli := testcluster.NewCLI(b, testcluster.Tagma(b))
			process := cli.DynamoDBGateway(w.cluster.Dir, "--dynamodb-keyspace", w.keyspace)
			for _, call := range [][2]string{
				{"GetItem", `{"TableName": "items", "Key": {"id": {"S": "a0"}}}`},
				{"BatchGetItem", `{"RequestItems": {"items": ` + keysOf("a", 25) + `}}`},
				{"Query", `{"TableName": "items", "Limit": 100` + redItems + `}`},
			} {
				b.Run(call[0], func(b *testing.B) { measureGateway(b, process, call[0], call[1]) })
			}
		})
	}
}

// measureGateway has 64 callers repeat one call.
func measureGateway(b *testing.B, process testcluster.DynamoDB, operation, body string) {
	const callers = 64
	transport := &http.Transport{MaxIdleConnsPerHost: callers}
	defer transport.CloseIdleConnections()
	process.Transport = transport
	cpuSeconds := func() float64 {
		seconds, ok := load.CPUSeconds([]int{process.Process.Pid()})
		if !ok {
			b.Fatal("the gateway's CPU time cannot be read")
		}
		return seconds
	}
	calls, before := make(chan struct{}), cpuSeconds()
	var calling sync.WaitGroup
	for range callers {
		calling.Go(func() {
			for range calls {
				if status, answer, err := process.Call(operation, body); status != http.StatusOK {
					b.Errorf("status %d, %.200s, %v", status, answer, err)
				}
			}
		})
	}
	for b.Loop() {
		calls <- struct{}{}
	}
	close(calls)
	calling.Wait()
	b.ReportMetric((cpuSeconds()-before)*1e6/float64(b.N), "gateway-µs/op")
}
