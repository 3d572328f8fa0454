package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestProtocol7Fixture(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	t.Run("state", func(t *testing.T) {
		nodes, saved := attachAtOwnPorts(t, Protocol7)
		for id := range 2 { // each dials itself in place of the other, so the transaction stays open
			nodes.Start(id, testcluster.Tagma(t), "--address", fmt.Sprintf("%d=%s", 1-id, saved.Nodes[id].Address))
		}
		for _, keyspace := range []string{"part0", "part39"} {
			testcluster.Await(t, func() error {
				get := testcluster.NewCLI(t, testcluster.Tagma(t)).Run("get", "transfer", "--keyspace", keyspace, "--dir", nodes.Dir, "--timeout", "1s")
				return get.Check(1, "waiting for a transaction's lock")
			})
		}
	})
	t.Run("finishes", func(t *testing.T) {
		c := startUnfinished(t, Protocol7)
		c.awaitLocks()
		for i := range 40 {
			equal(t, allPairs(t, c.Dir, fmt.Sprint("part", i)), fmt.Sprint("transfer=", i))
		}
		equal(t, allPairs(t, c.Dir, "leases"), "leased=kept")
		checkOrders(c.dynamoGateway(c.tagma, "client"))

		series, cache := filepath.Join(c.Dir, "series"), filepath.Join(c.Dir, "cache")
		renameCache(t, cache, series)
		r := testcluster.NewCLI(t, c.tagma).Run("backup", series, "--incremental", "--cache-dir", cache, "--dir", c.Dir, "--timeout", "1m")
		check(t, r.Err())
		if strings.Contains(r.Text(), "warning") {
			t.Errorf("the backup has not used its cache: %s", r)
		}
		listSeries(t, c.Dir, "series", 3)
		c.requireNoEvidence()
	})
	t.Run("backup", func(t *testing.T) {
		dir := Unpack(t, Protocol7)
		c := restoreOnOneNode(t, dir, listSeries(t, dir, "series", 2)[1])
		equal(t, allPairs(t, c.Dir, "default"), "motd=two")
		equal(t, allPairs(t, c.Dir, "leases"), "leased=kept")
		gateway := operate(t, c).dynamoGateway(testcluster.Tagma(t), "client")
		gateway.enableTTL("orders")
		checkOrders(gateway)
	})
}

// enableTTL follows a restore, and fails unless that has turned off the TTL of some tables.
func (g dynamoGateway) enableTTL(tables ...string) {
	for _, table := range tables {
		g.expect("UpdateTimeToLive", fmt.Sprintf(`{"TableName":%q,"TimeToLiveSpecification":{"AttributeName":"expires","Enabled":true}}`, table), `"Enabled":true`)
	}
}

// checkOrders reads the fixture's DynamoDB table by its key and by both indexes, and then changes an indexed attribute.
func checkOrders(gateway dynamoGateway) {
	query := func(index, name, value string) string {
		return fmt.Sprintf(`%s"KeyConditionExpression":"#k = :v","ExpressionAttributeNames":{"#k":%q},"ExpressionAttributeValues":{":v":{"S":%q}},"ProjectionExpression":"id"`, index, name, value)
	}
	const byCode, byProduct = `"IndexName":"by-code",`, `"IndexName":"by-product",`
	for _, call := range []struct{ operation, fields, want string }{
		{"Query", query("", "user", "ann"), `[{"id":{"N":"-2.5"}},{"id":{"N":"10"}}]`},
		{"Query", query(byCode, "user", "ann"), `[{"id":{"N":"10"}},{"id":{"N":"-2.5"}}]`},
		{"Query", query(byProduct, "product", "book"), `[{"id":{"N":"9"}},{"id":{"N":"10"}}]`},
		{"GetItem", `"Key":{"user":{"S":"bob"},"id":{"N":"9"}}`, `[{"BOOL":true},{"NULL":true},{"M":{"k":{"S":""}}},{"SS":["a"]},{"NS":["0.001"]},{"BS":["AQ=="]}]`},
		{"DescribeTimeToLive", "", `"expires"`},
		{"PutItem", `"Item":{"user":{"S":"ann"},"id":{"N":"10"},"product":{"S":"pen"}}`, `{}`},
		{"Query", query(byProduct, "product", "book"), `[{"id":{"N":"9"}}]`},
		{"Query", query(byProduct, "product", "pen"), `[{"id":{"N":"-2.5"}},{"id":{"N":"10"}}]`},
	} {
		body := "{" + strings.TrimSuffix(`"TableName":"orders",`+call.fields, ",") + "}"
		gateway.expect(call.operation, body, call.want)
	}
}
