package compat

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// itemTable is the name of a DynamoDB table, and makes the bodies of requests to it. An item's name is both its
// partition key "shop" and its sort key "id". Both indexes have "stage" in their keys, so ship moves an item in each.
type itemTable string

// request names the table. Each further field must follow a comma.
func (table itemTable) request(fields string) string {
	return fmt.Sprintf(`{"TableName":%q%s}`, table, fields)
}

func itemKey(name string) string { return fmt.Sprintf(`"shop":{"S":%q},"id":{"S":%[1]q}`, name) }

// definition has only the local index.
func (table itemTable) definition() string {
	return table.request(`,"BillingMode":"PAY_PER_REQUEST",
		"AttributeDefinitions":[{"AttributeName":"shop","AttributeType":"S"},{"AttributeName":"id","AttributeType":"S"},{"AttributeName":"stage","AttributeType":"S"}],
		"KeySchema":[{"AttributeName":"shop","KeyType":"HASH"},{"AttributeName":"id","KeyType":"RANGE"}],
		"LocalSecondaryIndexes":[{"IndexName":"local","Projection":{"ProjectionType":"ALL"},
			"KeySchema":[{"AttributeName":"shop","KeyType":"HASH"},{"AttributeName":"stage","KeyType":"RANGE"}]}]`)
}

func (table itemTable) addGlobalIndex() string {
	return table.request(`,"AttributeDefinitions":[{"AttributeName":"stage","AttributeType":"S"}],
		"GlobalSecondaryIndexUpdates":[{"Create":{"IndexName":"global","Projection":{"ProjectionType":"ALL"},
			"KeySchema":[{"AttributeName":"stage","KeyType":"HASH"}]}}]`)
}

func (table itemTable) awaitGlobalIndex(gateway dynamoGateway) {
	testcluster.Await(gateway.t, func() error {
		_, err := gateway.try("DescribeTable", table.request(""), `"IndexStatus":"ACTIVE"`)
		return err
	})
}

// put creates an item unless it exists.
func (table itemTable) put(name string) string {
	return table.request(`,"Item":{` + itemKey(name) + `,"stage":{"S":"new"}},"ConditionExpression":"attribute_not_exists(id)"`)
}

// ship changes the stage of an item that is new.
func (table itemTable) ship(name string) string {
	return table.request(`,"Key":{` + itemKey(name) + `},"UpdateExpression":"SET stage = :shipped","ConditionExpression":"stage = :new",
		"ExpressionAttributeValues":{":new":{"S":"new"},":shipped":{"S":"shipped"}}`)
}

// pay is a transaction that adds 1 to the attribute "paid" of two items, so they show whether it ran twice.
func (table itemTable) pay(token, first, second string) string {
	add := func(name string) string {
		return table.request(`,"Key":{` + itemKey(name) + `},"UpdateExpression":"ADD paid :one","ExpressionAttributeValues":{":one":{"N":"1"}}`)
	}
	return fmt.Sprintf(`{"ClientRequestToken":%q,"TransactItems":[{"Update":%s},{"Update":%s}]}`, token, add(first), add(second))
}
