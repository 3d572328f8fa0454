package dynamo_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

const redItems = `, "IndexName": "colours", "KeyConditionExpression": "colour = :c", "ExpressionAttributeValues": {":c": {"S": "red"}}`

func TestPagesHaveEachItemOnce(t *testing.T) {
	t.Run("ordered", func(t *testing.T) {
		inVirtualTime(t, func(t *testing.T, g *gateway) {
			g.create(5, true)
			g.checkPages(t)
		})
	})
	t.Run("hashed", func(t *testing.T) {
		testenv.Slow(t)
		inVirtualTime(t, func(t *testing.T, g *gateway) {
			g.createHashed(5, true)
			g.checkPages(t)
		})
	})
}

func (g *gateway) checkPages(t *testing.T) {
	g.fill("a", 700, 1997)
	var want []string
	for i := range 700 {
		want = append(want, fmt.Sprint("a", i))
	}
	slices.Sort(want)
	segments := func(parameters string) (pages []answer) {
		for i := range 7 {
			pages = append(pages, g.pages("Scan", fmt.Sprintf(`, "Segment": %d, "TotalSegments": 7%s`, i, parameters))...)
		}
		return pages
	}
	for name, c := range map[string]struct {
		pages []answer
		first int // items, or 0 for any number
	}{
		"scan":              {g.pages("Scan", ""), 520},
		"limit":             {g.pages("Scan", `, "Limit": 300`), 300},
		"segments":          {segments(`, "Limit": 40`), 40},
		"index":             {g.pages("Scan", `, "IndexName": "colours"`), 520},
		"segments of index": {segments(`, "IndexName": "colours"`), 0},
		"query":             {g.pages("Query", redItems), 520},
		"descending":        {g.pages("Query", redItems+`, "ScanIndexForward": false, "Limit": 99`), 99},
	} {
		if ids := idsOf(c.pages); !slices.Equal(ids, want) {
			t.Errorf("%s: %d items", name, len(ids))
		} else if got := c.pages[0].ScannedCount; c.first != 0 && got != c.first {
			t.Errorf("%s: the first page has %d items, want %d", name, got, c.first)
		}
	}
}

func TestIndexSkipsAnEntryWhoseItemHasMoved(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	g := w.gateway()
	g.create(2, true)
	g.fill("a", 3, 0)
	old := w.rows("x")
	g.put("a0", "blue")
	g.do("DeleteItem", `{"TableName": "items", "Key": {"id": {"S": "a1"}}}`)
	for _, entry := range old { // as if the query had read its entries before those writes
		_, _, err := w.table().Put(t.Context(), kv.Put{Key: entry.Key, Value: entry.Value})
		w.must(err)
	}
	for _, limit := range []string{"", `, "Limit": 1`} {
		if ids := idsOf(g.pages("Query", redItems+limit)); !slices.Equal(ids, []string{"a2"}) {
			t.Errorf("the red items are %q", ids)
		}
	}
}

func TestConsistentQueryFollowsAnItemThatMovesInALocalIndex(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	reader, writer := w.gateway(), w.gateway()
	writer.do("CreateTable", `{"TableName": "items", "BillingMode": "PAY_PER_REQUEST",
		"KeySchema": [{"AttributeName": "list", "KeyType": "HASH"}, {"AttributeName": "id", "KeyType": "RANGE"}],
		"AttributeDefinitions": [{"AttributeName": "list", "AttributeType": "S"}, {"AttributeName": "id", "AttributeType": "S"}, {"AttributeName": "place", "AttributeType": "N"}],
		"LocalSecondaryIndexes": [{"IndexName": "places", "Projection": {"ProjectionType": "ALL"},
			"KeySchema": [{"AttributeName": "list", "KeyType": "HASH"}, {"AttributeName": "place", "KeyType": "RANGE"}]}]}`)
	put := func(id string, place int) {
		writer.do("PutItem", `{"TableName": "items", "Item": {"list": {"S": "l"}, "id": {"S": %q}, "place": {"N": "%d"}}}`, id, place)
	}
	put("a", 1)
	put("b", 2)
	put("c", 3)
	b := reader.breakAt(1, store.BeforeItems)
	var reading sync.WaitGroup
	var got []string
	reading.Go(func() {
		for _, item := range reader.do("Query", `{"TableName": "items", "IndexName": "places", "ConsistentRead": true,
			"KeyConditions": {"list": {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": "l"}]}}}`).Items {
			got = append(got, *item["id"].S+*item["place"].N)
		}
	})
	b.await()
	put("b", 4)
	b.resume()
	reading.Wait()
	if want := []string{"a1", "c3", "b4"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLongAnswersAreCutOrRefused(t *testing.T) { inVirtualTime(t, checkLongAnswers) }

func checkLongAnswers(t *testing.T, g *gateway) {
	g.create(16, false)
	g.maintain()
	g.do("UpdateTable", `{"TableName": "items", "AttributeDefinitions": [{"AttributeName": "colour", "AttributeType": "S"}],
		"GlobalSecondaryIndexUpdates": [{"Create": %s}]}`, strings.Replace(colourIndex, `"ALL"`, `"INCLUDE", "NonKeyAttributes": ["size"]`, 1))
	g.awaitSettled()
	g.fill("a", 45, 390<<10)
	var keys []string
	for i := range 45 {
		keys = append(keys, fmt.Sprintf(`{"id": {"S": "a%d"}}`, i))
	}
	a := g.do("BatchGetItem", `{"RequestItems": {"items": {"Keys": [%s], "ProjectionExpression": "id"}}}`, strings.Join(keys, ","))
	if left := a.UnprocessedKeys["items"].Keys; len(left) != 3 || *left[0]["id"].S != "a42" {
		t.Errorf("the answer is %s", a.Raw)
	}
	if pages := g.pages("Query", redItems); pages[0].ScannedCount > 43 || len(idsOf(pages)) != 45 {
		t.Errorf("the first of %d pages has read %d items through the index", len(pages), pages[0].ScannedCount)
	}
	g.expect("ValidationException", "TransactGetItems", "%s", transaction(11, `{"Get": {"TableName": "items", "Key": {"id": {"S": "a%d"}}}}`, ""))
}

func TestRowsOfAnotherFormatAreRefused(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	g := w.gateway()
	g.create(1, false)
	g.put("a", "red")
	overwrite := func(prefix, value string) {
		_, _, err := w.table().Put(t.Context(), kv.Put{Key: w.rows(prefix)[0].Key, Value: []byte(value)})
		w.must(err)
	}
	overwrite("i", "\x02")
	g.expect("InternalServerError", "GetItem", `{"TableName": "items", "Key": {"id": {"S": "a"}}}`)
	overwrite("m", `{"format": 2}`)
	g.expect("ValidationException", "DescribeTable", `{"TableName": "items"}`)
	g.expect("ValidationException", "DeleteTable", `{"TableName": "items"}`)
	g.expect("ValidationException", "GetItem", `{"TableName": "items", "Key": {"id": {"S": "b"}}}`)
}
