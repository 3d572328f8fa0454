package dynamo_test

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/internal/tool/records"
)

// importJob returns a load into the table "items" as that is now.
func (g *gateway) importJob() *records.Job {
	to := dynamoitems.Destination{Client: g.client, Keyspace: g.keyspace, Name: "items", Rows: g.table(), Schema: g.schema()}
	writer, err := dynamoitems.OpenWriter(g.Context(), to)
	g.must(err)
	return &records.Job{Note: g.Logf, Progress: func(int64, int) {}, Options: records.Options{Items: dynamoitems.Parser(to.Schema, "items")},
		Loader: writer.Loader(records.PutTimeout)}
}

// importColour runs a job over the items 0 and so on, which get a colour.
func (g *gateway) importColour(job *records.Job, count int, colour string) error {
	var text strings.Builder
	for i := range count {
		fmt.Fprintf(&text, `{"Item":{"id":{"S":"%d"},"colour":%s}}`, i, colour)
	}
	_, err := job.Run(g.Context(), strings.NewReader(text.String()))
	return err
}

func (g *gateway) itemRevisions() (revisions []int64) {
	for _, row := range g.rows("i") {
		revisions = append(revisions, row.Mod)
	}
	return revisions
}

// In one shard, 63 items that move in the index exceed max-txn-ops, so their transaction is halved.
func TestImportCommitsManyItemsAtOnce(t *testing.T) {
	for _, shards := range []int{1, 3} {
		inVirtualTime(t, func(t *testing.T, g *gateway) {
			g.create(shards, true)
			g.must(g.importColour(g.importJob(), 126, `{"S":"red"}`))
			if commits := len(slices.Compact(slices.Sorted(slices.Values(g.itemRevisions())))); commits > 2*shards {
				t.Errorf("%d shards have their items from %d revisions", shards, commits)
			}
			g.must(g.importColour(g.importJob(), 130, `{"S":"blue"}`))
			blue := g.pages("Scan", `, "FilterExpression": "colour = :c", "ExpressionAttributeValues": {":c": {"S": "blue"}}`)
			if entries, items := g.checkEntries(), len(idsOf(blue)); entries != 130 || items != 130 {
				t.Errorf("the table has %d blue items and %d entries", items, entries)
			}
			before := g.itemRevisions()
			g.must(g.importColour(g.importJob(), 130, `{"S":"blue"}`))
			if !slices.Equal(g.itemRevisions(), before) {
				t.Error("a repeated import has written items again")
			}
		})
	}
}

// A batch that begins with a new item presumes that all its items are missing, and a delete then writes nothing.
func TestImportDeletesAnItemAmongNewOnes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		g.create(1, true)
		g.put("old", "red")
		const changes = `{"Metadata":{},"Keys":{"id":{"S":"new"}},"NewImage":{"id":{"S":"new"},"colour":{"S":"red"}}}
{"Metadata":{},"Keys":{"id":{"S":"old"}}}`
		_, err := g.importJob().Run(g.Context(), strings.NewReader(changes))
		g.must(err)
		if ids := fmt.Sprint(idsOf(g.pages("Scan", ""))); ids != "[new]" || g.checkEntries() != 1 {
			t.Errorf("the table has the items %s", ids)
		}
	})
}

func TestImportFollowsChangesOfItsTable(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		g.create(2, false)
		g.put("first", "red")
		valid, invalid, late := g.importJob(), g.importJob(), g.importJob()
		g.maintain()
		g.addIndex()
		g.awaitSettled()
		if err := g.importColour(invalid, 5, `{"N":"1"}`); err == nil || !strings.Contains(err.Error(), "IndexName: colours") {
			t.Errorf("items that the new index refuses give %v", err)
		}
		g.must(g.importColour(valid, 5, `{"S":"red"}`))
		if entries := g.checkEntries(); entries != 6 {
			t.Errorf("the new index has %d entries", entries)
		}
		g.do("DeleteTable", `{"TableName": "items"}`)
		g.create(2, false)
		if err := g.importColour(late, 5, `{"S":"red"}`); err == nil || len(g.rows("i")) > 0 {
			t.Errorf("an import into a deleted table gives %v, and its successor has %d items", err, len(g.rows("i")))
		}
	})
}

func TestImportGivesOneRecordForEachChange(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		stream := g.createStreamed(2, "NEW_AND_OLD_IMAGES")
		g.must(g.importColour(g.importJob(), 10, `{"S":"red"}`))
		g.must(g.importColour(g.importJob(), 12, `{"S":"red"}`))
		g.must(g.importColour(g.importJob(), 7, `{"S":"blue"}`))
		kinds := map[string]int{}
		for _, r := range stream.readAll(3) {
			kinds[r.EventName]++
		}
		if got := fmt.Sprint(kinds); got != "map[INSERT:12 MODIFY:7]" {
			t.Errorf("the stream has %s", got)
		}
	})
}

// BenchmarkImport writes b.N items with 200 random bytes each to four nodes, as `tagma load` does it, and with 64 callers
// of BatchWriteItem. The callers skip HTTP's connections, which favours them. Give the size as in -benchtime 1000000x.
func BenchmarkImport(b *testing.B) {
	for _, way := range []struct {
		name    string
		prepare func(*gateway, []string) (run func())
		indexed bool
	}{{"load", loadItems, false}, {"BatchWriteItem", batchWriteItems, false}, {"indexed-load", loadItems, true}, {"indexed-BatchWriteItem", batchWriteItems, true}} {
		b.Run(way.name, func(b *testing.B) {
			g := newWorld(b, startCluster(b, nil)).gateway()
			if way.indexed { // so that most writes span shards
				g.create(8, true)
			} else {
				g.define(false)
			}
			items, value := make([]string, b.N), make([]byte, 200)
			for i := range items {
				_, _ = rand.Read(value) // it never fails
				colour := ""
				if way.indexed {
					colour = fmt.Sprintf(`"colour":{"S":"%d"},`, i%1000)
				}
				items[i] = fmt.Sprintf(`{"Item":{"id":{"S":"item%d"},%s"value":{"B":%q}}}`, i, colour, base64.StdEncoding.EncodeToString(value))
			}
			run := way.prepare(g, items)
			b.ResetTimer()
			run()
			b.StopTimer()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "items/s")
			if stored := len(g.rows("i")); stored != b.N {
				b.Errorf("%d of %d items are stored", stored, b.N)
			}
		})
	}
}

func loadItems(g *gateway, items []string) func() {
	text := strings.Join(items, "\n")
	return func() {
		job := g.importJob()
		r, err := job.Open(strings.NewReader(text))
		g.must(err)
		g.must(job.Check(g.Context(), r))
		_, err = job.Run(g.Context(), strings.NewReader(text))
		g.must(err)
	}
}

func batchWriteItems(g *gateway, items []string) func() {
	batches := make(chan string, len(items))
	for batch := range slices.Chunk(items, 25) {
		batches <- `{"PutRequest":` + strings.Join(batch, `},{"PutRequest":`) + `}`
	}
	close(batches)
	return func() {
		var callers sync.WaitGroup
		for range 64 {
			callers.Go(func() {
				for batch := range batches {
					for batch != "" {
						var left []string
						for _, request := range g.do("BatchWriteItem", `{"RequestItems":{"items":[%s]}}`, batch).UnprocessedItems["items"] {
							left = append(left, string(request))
						}
						batch = strings.Join(left, ",")
					}
				}
			})
		}
		callers.Wait()
	}
}
