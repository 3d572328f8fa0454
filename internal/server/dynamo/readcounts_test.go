package dynamo_test

import (
	"fmt"
	"math"
	"runtime/metrics"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// effortOf returns the reads that a request makes in all shards, and the goroutines that the whole process starts
// meanwhile. It takes the least of three runs, because sessions are opened and schemas are checked now and then.
func (g *gateway) effortOf(request func()) (reads, goroutines uint64) {
	shards := g.table().Keyspaces()
	count := func() (reads, goroutines uint64) {
		for _, name := range shards {
			agreed, ordered := g.own.Keyspace(name).Reads()
			reads += agreed + ordered
		}
		sample := []metrics.Sample{{Name: "/sched/goroutines-created:goroutines"}}
		metrics.Read(sample)
		return reads, sample[0].Value.Uint64()
	}
	reads, goroutines = math.MaxUint64, math.MaxUint64
	for range 3 {
		readsBefore, goroutinesBefore := count()
		request()
		readsAfter, goroutinesAfter := count()
		reads, goroutines = min(reads, readsAfter-readsBefore), min(goroutines, goroutinesAfter-goroutinesBefore)
	}
	return reads, goroutines
}

// It is not parallel, because it counts the goroutines of the process.
// The simulated network starts a few for each read.
func TestManyItemsTakeOneReadForEachShard(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		const shards, items = 4, 100
		g.create(shards, true)
		g.fill("a", 3*items, 0)
		const check = `{"ConditionCheck": {"TableName": "items", "Key": {"id": {"S": "a%d"}},
			"ConditionExpression": "attribute_exists(id)"}}`
		for _, c := range []struct {
			operation, body string
			pages, others   uint64 // of items; and reads of entries, of the schema, and for a confirmation
		}{
			{"BatchGetItem", `{"RequestItems": {"items": ` + keysOf("a", items) + `}}`, 1, 0},
			{"Query", fmt.Sprintf(`{"TableName": "items", "Limit": %d%s}`, items, redItems), 1, 2},
			{"Query", `{"TableName": "items"` + redItems + `}`, 2, 4}, // 256 entries, and then the rest
			{"TransactWriteItems", transaction(items, check, ""), 2, 2 * shards},
		} {
			reads, goroutines := g.effortOf(func() { g.do(c.operation, "%s", c.body) })
			if reads < shards || reads > c.pages*shards+c.others || goroutines >= items {
				t.Errorf("%s takes %d reads and %d goroutines", c.operation, reads, goroutines)
			}
		}
	})
}

// The gateway has only met short items, so its first wave has all entries of the page.
func TestQueryEndsAWaveOfUnexpectedlyLongItems(t *testing.T) {
	testenv.Slow(t)
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		const items, size = 64, 390 << 10
		g.create(1, true)
		g.put("a0", "red")
		g.gateway().fill("a", items, size)
		b := &budget{limit: 64 << 20}
		const count = `, "Select": "COUNT", "FilterExpression": "attribute_exists(filler)"`
		a := g.within(b, "Query", `{"TableName": "items"`+count+redItems+`}`)
		if a.Count != 3 || b.peak >= items*size*3/4 {
			t.Errorf("the query has reserved %d bytes, and got %s", b.peak, a.Raw)
		}
	})
}
