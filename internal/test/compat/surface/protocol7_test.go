package surface

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// TestReleasedSurfaceOfProtocol7 covers what the seventh release added.
func TestReleasedSurfaceOfProtocol7(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	o := &observer{t: t, tagma: testcluster.Tagma(t), dir: t.TempDir()}
	o.run("", "init --dir cluster --nodes 1", "--base-port", fmt.Sprint(testport.Range(t, 1)))
	o.dir += "/cluster"
	monitor, metrics := testport.Address(t), testport.Address(t)
	testcluster.Attach(t, o.dir).Start(0, o.tagma, "--monitor", monitor)
	o.add("status --wait: exit %d", o.cli().Run("status", "--wait").Code)
	o.each("client credentials", "client credentials --dir missing",
		"plan --nodes 4 --hosts 5000 --lease-ttl 60s", "plan --nodes 12 --data 500GB --value-size 1000 --puts 1000")
	o.run(`{"id":"ann","age":30}`+"\n", "load - --key-field id")
	o.run(`{"key":"session","value":"ann","expires":"2200-01-31T12:00:00.000Z"}`+"\n", "load -")
	o.each("dump --expiry", "compaction --current", "table create notes --shards 1", "put a one --table notes", "del a --table notes",
		"compaction --current --table notes", "compaction 2 --table notes", "defrag",
		"backup saved", "restore saved --dir restored --rehearsal --no-spare-keys")

	gateway := o.cli().DynamoDBGateway("client", "--metrics", metrics)
	for _, call := range dynamoDBCalls {
		o.dynamoDB(gateway, call.subject, call.fields)
	}
	o.requests("gateway", metrics, "GET /metrics")
	o.requests("monitor", monitor, "GET /metrics")
	compat.Superset(t, "testdata/protocol7", o.facts)
}

// dynamoDB observes the status code, the exception and the fields of an answer, which it returns. The first word of subject is the operation.
func (o *observer) dynamoDB(gateway testcluster.DynamoDB, subject, fields string) []byte {
	status, answer, err := gateway.Call(strings.Fields(subject)[0], "{"+fields+"}")
	check(o.t, err)
	var refusal struct {
		Type string `json:"__type"`
	}
	check(o.t, json.Unmarshal(answer, &refusal))
	o.add("%s", strings.TrimSpace(fmt.Sprintf("dynamodb %s: %d %s", subject, status, refusal.Type)))
	o.fields("dynamodb "+subject, answer)
	return answer
}

// Parts of the requests below.
const (
	orders   = `"TableName":"orders"`
	resource = `"ResourceArn":"arn:aws:dynamodb:us-east-1:111122223333:table/orders"`
	orderKey = `{"user":{"S":"ann"},"id":{"N":"1"}}`
	oneOrder = orders + `,"Key":` + orderKey
	order    = `{"user":{"S":"ann"},"id":{"N":"1"},"product":{"S":"book"},"code":{"B":"AA=="},
		"all":{"L":[{"BOOL":true},{"NULL":true},{"M":{"k":{"S":""}}},{"SS":["a"]},{"NS":["1"]},{"BS":["AQ=="]}]}}`
	capacity   = `,"ReturnConsumedCapacity":"INDEXES"`
	ifAbsent   = `,"ConditionExpression":"attribute_not_exists(id)","ReturnValuesOnConditionCheckFailure":"ALL_OLD"`
	increment  = `,"UpdateExpression":"ADD sold :one","ExpressionAttributeValues":{":one":{"N":"1"}}`
	ofAnn      = `,"KeyConditionExpression":"#u = :u","ExpressionAttributeNames":{"#u":"user"},"ExpressionAttributeValues":{":u":{"S":"ann"}}`
	definition = `,"BillingMode":"PAY_PER_REQUEST","Tags":[{"Key":"team","Value":"shop"}],
		"AttributeDefinitions":[{"AttributeName":"user","AttributeType":"S"},{"AttributeName":"id","AttributeType":"N"},
			{"AttributeName":"product","AttributeType":"S"},{"AttributeName":"code","AttributeType":"B"}],
		"KeySchema":[{"AttributeName":"user","KeyType":"HASH"},{"AttributeName":"id","KeyType":"RANGE"}],
		"LocalSecondaryIndexes":[{"IndexName":"by-code","Projection":{"ProjectionType":"INCLUDE","NonKeyAttributes":["product"]},
			"KeySchema":[{"AttributeName":"user","KeyType":"HASH"},{"AttributeName":"code","KeyType":"RANGE"}]}],
		"GlobalSecondaryIndexes":[{"IndexName":"by-product","Projection":{"ProjectionType":"ALL"},
			"KeySchema":[{"AttributeName":"product","KeyType":"HASH"}]}]`
)

// dynamoDBCalls has every operation, and the exceptions on which applications act. Each call builds on those before it.
var dynamoDBCalls = []struct{ subject, fields string }{
	{"DescribeEndpoints", ""},
	{"DescribeTable that is missing", orders},
	{"CreateTable", orders + definition},
	{"CreateTable that exists", orders + definition},
	{"DescribeTable", orders},
	{"ListTables", ""},
	{"DescribeContinuousBackups", orders},
	{"UpdateTimeToLive", orders + `,"TimeToLiveSpecification":{"AttributeName":"expires","Enabled":true}`},
	{"DescribeTimeToLive", orders},
	{"TagResource", resource + `,"Tags":[{"Key":"stage","Value":"test"}]`},
	{"UntagResource", resource + `,"TagKeys":["team"]`},
	{"ListTagsOfResource", resource},
	{"PutItem", orders + `,"Item":` + order + capacity + `,"ReturnItemCollectionMetrics":"SIZE"`},
	{"PutItem whose condition fails", orders + `,"Item":` + order + ifAbsent},
	{"PutItem without a key", orders + `,"Item":{}`},
	{"PutItem that is malformed", malformed},
	{"GetItem", oneOrder + capacity},
	{"UpdateItem", oneOrder + increment + capacity + `,"ReturnValues":"ALL_NEW"`},
	{"UpdateItem with legacy parameters", oneOrder + `,"AttributeUpdates":{"sold":{"Action":"ADD","Value":{"N":"1"}}},"ReturnValues":"UPDATED_OLD"`},
	{"BatchWriteItem", `"RequestItems":{"orders":[{"PutRequest":{"Item":{"user":{"S":"ann"},"id":{"N":"2"}}}}]}` + capacity},
	{"BatchGetItem", `"RequestItems":{"orders":{"Keys":[` + orderKey + `]}}` + capacity},
	{"Query", orders + ofAnn + capacity + `,"Limit":1`},
	{"Query of a local index", orders + ofAnn + capacity + `,"IndexName":"by-code"`},
	{"Scan", orders + capacity + `,"Segment":0,"TotalSegments":1`},
	{"Scan of a global index", orders + capacity + `,"IndexName":"by-product"`},
	{"TransactWriteItems", `"ClientRequestToken":"first","TransactItems":[{"Update":{` + oneOrder + increment + `}}]` + capacity},
	{"TransactWriteItems with another's token", `"ClientRequestToken":"first","TransactItems":[{"Delete":{` + oneOrder + `}}]`},
	{"TransactWriteItems whose condition fails", `"TransactItems":[{"ConditionCheck":{` + oneOrder + ifAbsent + `}}]`},
	{"TransactGetItems", `"TransactItems":[{"Get":{` + oneOrder + `}}]` + capacity},
	{"DeleteItem", oneOrder + capacity + `,"ReturnValues":"ALL_OLD"`},
	{"UpdateTable", orders + `,"DeletionProtectionEnabled":true`},
	{"DeleteTable that is protected", orders},
	{"UpdateTable that ends the protection", orders + `,"DeletionProtectionEnabled":false`},
	{"DeleteTable", orders},
	{"CreateTable of a second table", `"TableName":"spare"` + definition},
	{"UpdateTable that deletes an index", `"TableName":"spare","GlobalSecondaryIndexUpdates":[{"Delete":{"IndexName":"by-product"}}]`},
	{"NoSuchOperation", ""},
}
