package compat

import (
	"fmt"
	"strings"
)

func checkProtocol7(c *operated) {
	c.awaitLocks()
	for i := range 40 {
		equal(c.t, allPairs(c.t, c.Dir, fmt.Sprint("part", i)), fmt.Sprint("transfer=", i))
	}
	equal(c.t, allPairs(c.t, c.Dir, "leases"), "leased=kept")
	checkOrders(c.dynamoGateway(c.tagma, "client"))
	renameCache(c.t, c.Dir, "series")
	output(c.t, "", c.tagma, "verify", c.continueSeries("series", 2))
	c.requireNoEvidence()
}

func checkProtocol7Backup(c restoredBackup) {
	checkMessage(c, "default")
	equal(c.t, allPairs(c.t, c.Dir, "leases"), "leased=kept")
	checkRestoredOrdersTable(c)
}

func checkRestoredOrdersTable(c restoredBackup) {
	gateway := c.dynamoGateway(c.tagma, "client")
	gateway.enableTTL("orders")
	checkOrders(gateway)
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
