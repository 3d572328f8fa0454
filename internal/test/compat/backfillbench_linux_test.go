package compat

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

var (
	backfillItems  = flag.Int("backfill.items", 1_000_000, "the items of BenchmarkBackfill")
	backfillShards = flag.Int("backfill.shards", 128, "the shards of its table")
)

const backfillNodes = 8

// BenchmarkBackfill reports the CPU time that eight nodes in groups of four spend on building an index, whose keys all differ.
// Nodes and gateway are of one build. Run it with:
//
//	TIER=full go test ./internal/test/compat -run '^$' -bench Backfill -benchtime 1x -timeout 2h
func BenchmarkBackfill(b *testing.B) {
	b.Run(NewestVersion, func(b *testing.B) { benchmarkBackfill(b, NewestRelease.Binary(b)) })
	b.Run("current", func(b *testing.B) { benchmarkBackfill(b, testcluster.Tagma(b)) })
}

func benchmarkBackfill(b *testing.B, tagma string) {
	cli := testcluster.NewCLI(b, tagma)
	c := cli.Init(filepath.Join(b.TempDir(), "cluster"), backfillNodes, "--group-size", "4")
	c.StartAll(tagma)
	cli.Output("status", "--wait", "--dir", c.Dir)
	gateway := cli.DynamoDBGateway(filepath.Join(c.Dir, "client"), "--timeout", "1m")
	call := func(operation, body string) []byte {
		status, answer, err := gateway.Call(operation, body)
		if err != nil || status != http.StatusOK {
			b.Fatalf("%s: %s (%v)", operation, answer, err)
		}
		return answer
	}
	native := testcluster.Connect(b, client.Options{Dir: c.Dir, Keyspace: "dynamodb", Timeout: 2 * time.Minute})
	var used time.Duration
	for i := 0; b.Loop(); i++ {
		b.StopTimer()
		name := itemTable(fmt.Sprint("items", i))
		rows, err := native.CreateTable(b.Context(), string(name), client.TableOptions{TableLayout: client.TableLayout{Shards: *backfillShards, RouteSeparator: schema.Separator}})
		check(b, err)
		call("CreateTable", name.request(`,"BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"id","KeyType":"HASH"}],
			"AttributeDefinitions":[{"AttributeName":"id","AttributeType":"S"}]`))
		loadItems(b, rows.Raw())
		b.StartTimer()
		used -= nodesCPUTime(b, c)
		call("UpdateTable", name.addGlobalIndex())
		for poll := time.Tick(250 * time.Millisecond); !bytes.Contains(call("DescribeTable", name.request("")), []byte(`"IndexStatus":"ACTIVE"`)); {
			<-poll
		}
		used += nodesCPUTime(b, c)
		b.StopTimer()
		entries, _, err := rows.Range(b.Context(), kv.Range{Interval: kv.Prefix([]byte(entryRows)), CountOnly: true})
		if err != nil || entries.Count != int64(*backfillItems) {
			b.Fatalf("the index has %d entries (%v)", entries.Count, err)
		}
		b.StartTimer()
	}
	b.ReportMetric(float64(used.Microseconds())/float64(b.N**backfillItems), "node-cpu-µs/item")
}

// loadItems bypasses the gateway, which would take longer than the backfill.
func loadItems(b *testing.B, rows *client.Table) {
	pair, _, err := rows.Get(b.Context(), schema.Row)
	check(b, err)
	s := must(schema.Decode(pair.Value))
	var puts []kv.Put
	for i := range *backfillItems {
		item := attr.Map{"id": attr.String(strconv.Itoa(i)), "stage": attr.String(fmt.Sprint("stage", i)), "filler": attr.String(strings.Repeat("x", 100))}
		puts = append(puts, kv.Put{Key: must(s.RowOfItem(item)), Value: attr.Encode(item)})
		if len(puts) == 16<<10 || i == *backfillItems-1 {
			check(b, cmp.Or(rows.PutAll(b.Context(), puts)...))
			puts = nil
		}
	}
}

func nodesCPUTime(b *testing.B, c *testcluster.Processes) (sum time.Duration) {
	const tick = 10 * time.Millisecond // of /proc
	for id := range backfillNodes {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", c.Node(id).Pid()))
		check(b, err)
		_, fields, _ := strings.Cut(string(stat), ") ")
		for _, ticks := range strings.Fields(fields)[11:13] { // in user mode and in the kernel
			sum += time.Duration(must(strconv.Atoi(ticks))) * tick
		}
	}
	return sum
}
