package client_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// pagedTable is a table of numbered keys, with values of 100 bytes.
type pagedTable struct {
	*client.Table
	keys int
}

func pagedKey(i int) []byte { return fmt.Appendf(nil, "k/%07d", i) }

func newPagedTable(b *testing.B, c *client.Client, layout client.TableLayout, keys int) pagedTable {
	table, err := c.CreateTable(b.Context(), fmt.Sprint("t", keys), client.TableOptions{TableLayout: layout})
	puts := make([]kv.Put, min(keys, 10_000))
	for from := 0; from < keys && err == nil; from += len(puts) {
		for i := range puts {
			puts[i] = kv.Put{Key: pagedKey(from + i), Value: fmt.Appendf(nil, "%100d", rand.Int())}
		}
		err = errors.Join(table.PutAll(b.Context(), puts)...)
	}
	if err != nil {
		b.Fatal(err)
	}
	return pagedTable{table, keys}
}

// page reads 10 keys from a random one on, and returns how long that took.
func (t pagedTable) page(b *testing.B, descending bool) time.Duration {
	op := kv.Range{Interval: kv.Prefix([]byte("k/")), Limit: 10, NoCount: true, Descending: descending}
	if start := pagedKey(10 + rand.IntN(t.keys-20)); descending {
		op.End = start
	} else {
		op.Key = start
	}
	began := time.Now()
	if page, err := t.Page(b.Context(), op, ""); err != nil || len(page.KVs) != 10 {
		b.Fatalf("the page has %d keys: %v", len(page.KVs), err)
	}
	return time.Since(began)
}

// BenchmarkPage alternates between a table of 100 keys and one of a million, and compares the median latencies.
func BenchmarkPage(b *testing.B) {
	for name, layout := range map[string]client.TableLayout{"route": {Shards: 1, RouteSeparator: "/"}, "shards": {Shards: 4}} {
		b.Run(name, func(b *testing.B) {
			c := testcluster.Connect(b, testcluster.Start(b, testcluster.Genesis(1), node.Options{}).Options)
			small, large := newPagedTable(b, c, layout, 100), newPagedTable(b, c, layout, 1_000_000)
			for _, order := range []string{"ascending", "descending"} {
				b.Run(order, func(b *testing.B) {
					var few, many []time.Duration
					for b.Loop() {
						few, many = append(few, small.page(b, order == "descending")), append(many, large.page(b, order == "descending"))
					}
					slices.Sort(few)
					slices.Sort(many)
					b.ReportMetric(float64(many[len(many)/2].Microseconds()), "µs/page")
					b.ReportMetric(float64(many[len(many)/2])/float64(few[len(few)/2]), "ratio")
				})
			}
		})
	}
}
