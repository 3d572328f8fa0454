package dynamo_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/kv"
)

const redItems = `, "IndexName": "colours", "KeyConditionExpression": "colour = :c", "ExpressionAttributeValues": {":c": {"S": "red"}}`

func TestPagesHaveEachItemOnce(t *testing.T) {
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	g.create(5, true)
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

func TestLongAnswersAreCutOrRefused(t *testing.T) {
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	g.create(16, false)
	g.fill("a", 45, 390<<10)
	var keys []string
	for i := range 45 {
		keys = append(keys, fmt.Sprintf(`{"id": {"S": "a%d"}}`, i))
	}
	a := g.do("BatchGetItem", `{"RequestItems": {"items": {"Keys": [%s], "ProjectionExpression": "id"}}}`, strings.Join(keys, ","))
	if left := a.UnprocessedKeys["items"].Keys; len(left) != 3 || *left[0]["id"].S != "a42" {
		t.Errorf("the answer is %s", a.Raw)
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
