package compat

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// dynamoGateway is the DynamoDB API of a gateway of some build.
type dynamoGateway struct {
	testcluster.DynamoDB
	t     *testing.T
	tagma string
}

// dynamoGateway starts a gateway with the key of one of the cluster's client directories.
func (c *operated) dynamoGateway(tagma, clientDir string) dynamoGateway {
	return dynamoGateway{testcluster.NewCLI(c.t, tagma).DynamoDBGateway(filepath.Join(c.Dir, clientDir), "--timeout", "1m"), c.t, tagma}
}

// try fails unless the answer contains want. The status must be 200, unless want is the name of an exception.
func (g dynamoGateway) try(operation, body, want string) ([]byte, error) {
	status, answer, err := g.Call(operation, body)
	if err != nil {
		return nil, err
	}
	if (status == http.StatusOK) == strings.HasSuffix(want, "Exception") || !strings.Contains(string(answer), want) {
		return answer, fmt.Errorf("the gateway of %s answers %s %s with %d %s, want %q", g.tagma, operation, body, status, answer, want)
	}
	return answer, nil
}

func (g dynamoGateway) expect(operation, body, want string) []byte {
	g.t.Helper()
	answer, err := g.try(operation, body, want)
	check(g.t, err)
	return answer
}

// scan returns the items of a table, or of its index if that is not empty. Their attributes must be strings or numbers.
// Each item reads like "id=1 name=ann", and the list is sorted.
func (g dynamoGateway) scan(table, index string) (items []string) {
	g.t.Helper()
	request := struct {
		TableName         string
		IndexName         string          `json:",omitempty"`
		ExclusiveStartKey json.RawMessage `json:",omitempty"`
	}{TableName: table, IndexName: index}
	for more := true; more; more = request.ExclusiveStartKey != nil {
		var page struct {
			Items            []map[string]struct{ S, N string }
			LastEvaluatedKey json.RawMessage
		}
		check(g.t, json.Unmarshal(g.expect("Scan", string(must(json.Marshal(request))), ""), &page))
		for _, item := range page.Items {
			var attributes []string
			for _, name := range slices.Sorted(maps.Keys(item)) {
				attributes = append(attributes, name+"="+item[name].S+item[name].N)
			}
			items = append(items, strings.Join(attributes, " "))
		}
		request.ExclusiveStartKey = page.LastEvaluatedKey
	}
	slices.Sort(items)
	return items
}

// requireItems requires that a table and its indexes "local" and "global" have exactly the wanted items, in the form of scan.
// It also counts the stored entries, because a gateway hides one that points to no item.
func (g dynamoGateway) requireItems(dir, table string, want []string) {
	g.t.Helper()
	slices.Sort(want)
	for _, index := range []string{"", "local", "global"} {
		if got := g.scan(table, index); !slices.Equal(got, want) {
			g.t.Fatalf("the gateway of %s scans %s (index %q) as\n%q, want\n%q", g.tagma, table, index, got, want)
		}
	}
	if entries := storedRows(g.t, openStored(g.t, dir, table), entryRows); len(entries) != 2*len(want) {
		g.t.Fatalf("the two indexes of %s have %d entries for %d items", table, len(entries), len(want))
	}
}

// The first letters of the keys of a DynamoDB table's rows. They are not taken from package schema, whose format is under test.
const (
	itemRows  = "i"
	entryRows = "x"
	tokenRows = "t"
)

// openStored opens the table that has the rows of a DynamoDB table.
func openStored(t *testing.T, dir, name string) *client.Table {
	t.Helper()
	table, err := connect(t, dir, "dynamodb").Table(t.Context(), name)
	check(t, err)
	return table.Raw()
}

func storedRows(t *testing.T, table *client.Table, prefix string) (rows []kv.KV) {
	t.Helper()
	check(t, table.Pages(t.Context(), kv.Range{Interval: kv.Prefix([]byte(prefix))}, func(page kv.RangeReply, _ int64) error {
		rows = append(rows, page.KVs...)
		return nil
	}))
	return rows
}
