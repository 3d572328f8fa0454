package main

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
)

// dynamoItem has the attributes id, owner and data. Its strings need no escapes.
type dynamoItem struct {
	pair
	owner string
}

// dynamoClient is a client of DynamoDB's API. It repeats no single-item request, so a refusal ends the run.
type dynamoClient interface {
	putItem(ctx context.Context, table string, item dynamoItem) error
	getItem(ctx context.Context, table string, id []byte) (data []byte, err error)
	// increment adds one to the table's counter, and returns the sum.
	increment(ctx context.Context, table string) (int, error)
	// query counts the items of an owner, in the table itself if index is nil.
	query(ctx context.Context, table string, index *string, owner string) (int, error)
}

// dynamoEndpoint is a gateway's listener, with an access key for it.
type dynamoEndpoint struct {
	ID      string `json:"access_key_id"`
	Secret  string `json:"secret_access_key"`
	address string
	http    *http.Client
}

const (
	dynamoRegion     = "local"
	conflictAttempts = 5 // the gateway has itself tried for seconds in each
)

// sdkClient is AWS's Go SDK. It reads no settings from the environment.
type sdkClient struct{ *dynamodb.Client }

func newSDKClient(e dynamoEndpoint) sdkClient {
	key := func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: e.ID, SecretAccessKey: e.Secret}, nil
	}
	return sdkClient{dynamodb.New(dynamodb.Options{BaseEndpoint: new("http://" + e.address), Region: dynamoRegion,
		Credentials: aws.CredentialsProviderFunc(key), HTTPClient: e.http, Retryer: aws.NopRetryer{}})}
}

type attributes = map[string]types.AttributeValue

func stringValue(s string) types.AttributeValue { return &types.AttributeValueMemberS{Value: s} }

func (c sdkClient) putItem(ctx context.Context, table string, item dynamoItem) error {
	_, err := c.PutItem(ctx, &dynamodb.PutItemInput{TableName: &table, Item: attributes{
		"id": stringValue(string(item.key)), "owner": stringValue(item.owner), "data": &types.AttributeValueMemberB{Value: item.value}}})
	return err
}

func (c sdkClient) getItem(ctx context.Context, table string, id []byte) ([]byte, error) {
	out, err := c.GetItem(ctx, &dynamodb.GetItemInput{TableName: &table, Key: attributes{"id": stringValue(string(id))}})
	if err != nil {
		return nil, err
	}
	data, ok := out.Item["data"].(*types.AttributeValueMemberB)
	if !ok {
		return nil, fmt.Errorf("item %s has no data", id)
	}
	return data.Value, nil
}

func (c sdkClient) increment(ctx context.Context, table string) (int, error) {
	out, err := c.UpdateItem(ctx, &dynamodb.UpdateItemInput{TableName: &table, Key: attributes{"id": stringValue("counter")},
		UpdateExpression: new("ADD hits :one"), ExpressionAttributeValues: attributes{":one": &types.AttributeValueMemberN{Value: "1"}},
		ReturnValues: types.ReturnValueUpdatedNew})
	if err != nil {
		return 0, err
	}
	hits, ok := out.Attributes["hits"].(*types.AttributeValueMemberN)
	if !ok {
		return 0, fmt.Errorf("the counter is %v", out.Attributes)
	}
	return strconv.Atoi(hits.Value)
}

func (c sdkClient) query(ctx context.Context, table string, index *string, owner string) (int, error) {
	out, err := c.Query(ctx, &dynamodb.QueryInput{TableName: &table, IndexName: index, KeyConditionExpression: new("#o = :o"),
		ExpressionAttributeNames: map[string]string{"#o": "owner"}, ExpressionAttributeValues: attributes{":o": stringValue(owner)}})
	if err != nil {
		return 0, err
	}
	return len(out.Items), nil
}

// minimalClient formats and signs its requests itself, and so leaves more of the machine to the servers.
type minimalClient struct {
	dynamoEndpoint
	signingKeys sync.Map // by scope, of which each day has one
}

func (c *minimalClient) signingKey(scope string) []byte {
	if key, known := c.signingKeys.Load(scope); known {
		return key.([]byte)
	}
	key := []byte("AWS4" + c.Secret)
	for part := range strings.SplitSeq(scope, "/") {
		key = hmacOf(key, []byte(part))
	}
	c.signingKeys.Store(scope, key)
	return key
}

func hmacOf(key, text []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write(text)
	return mac.Sum(nil)
}

// call returns the answer to a request.
func (c *minimalClient) call(ctx context.Context, operation string, body []byte) ([]byte, error) {
	const signed = "host;x-amz-date;x-amz-target"
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+c.address, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	now, target := time.Now().UTC().Format("20060102T150405Z"), "DynamoDB_20120810."+operation
	scope := now[:len("20060102")] + "/" + dynamoRegion + "/dynamodb/aws4_request"
	canonical := fmt.Appendf(nil, "POST\n/\n\nhost:%s\nx-amz-date:%s\nx-amz-target:%s\n\n%s\n%x", c.address, now, target, signed, sha256.Sum256(body))
	signature := hmacOf(c.signingKey(scope), fmt.Appendf(nil, "AWS4-HMAC-SHA256\n%s\n%s\n%x", now, scope, sha256.Sum256(canonical)))
	request.Header = http.Header{"Content-Type": {"application/x-amz-json-1.0"}, "X-Amz-Date": {now}, "X-Amz-Target": {target},
		"Authorization": {fmt.Sprintf("AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%x", c.ID, scope, signed, signature)}}
	response, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	answer, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", operation, response.Status, answer)
	}
	return answer, err
}

// decoded returns the JSON of an answer.
func decoded[T any](answer []byte, err error) (out T, _ error) {
	if err != nil {
		return out, err
	}
	err = json.Unmarshal(answer, &out)
	return out, err
}

func (c *minimalClient) createTable(ctx context.Context, table, definition string) error {
	_, err := c.call(ctx, "CreateTable", fmt.Appendf(nil, `{"TableName":"%s","BillingMode":"PAY_PER_REQUEST",%s}`, table, definition))
	return err
}

func (c *minimalClient) putItem(ctx context.Context, table string, item dynamoItem) error {
	_, err := c.call(ctx, "PutItem", fmt.Appendf(nil, `{"TableName":"%s","Item":%s}`, table, item.json()))
	return err
}

func (item dynamoItem) json() string {
	return fmt.Sprintf(`{"id":{"S":"%s"},"owner":{"S":"%s"},"data":{"B":"%s"}}`, item.key, item.owner, base64.StdEncoding.EncodeToString(item.value))
}

// jsonList returns the JSON array of what format makes of each item.
func jsonList(items []dynamoItem, format func(dynamoItem) string) string {
	list := make([]string, len(items))
	for i, item := range items {
		list[i] = format(item)
	}
	return "[" + strings.Join(list, ",") + "]"
}

func (c *minimalClient) batchWrite(ctx context.Context, table string, items []dynamoItem) error {
	puts := jsonList(items, func(item dynamoItem) string { return `{"PutRequest":{"Item":` + item.json() + `}}` })
	type answer struct{ UnprocessedItems map[string][]json.RawMessage }
	out, err := decoded[answer](c.call(ctx, "BatchWriteItem", fmt.Appendf(nil, `{"RequestItems":{"%s":%s}}`, table, puts)))
	if left := len(out.UnprocessedItems[table]); err == nil && left > 0 {
		err = fmt.Errorf("BatchWriteItem leaves %d of %d items unprocessed", left, len(items))
	}
	return err
}

// batchGet counts the items that it finds.
func (c *minimalClient) batchGet(ctx context.Context, table string, items []dynamoItem) (int, error) {
	keys := jsonList(items, func(item dynamoItem) string { return fmt.Sprintf(`{"id":{"S":"%s"}}`, item.key) })
	type answer struct{ Responses map[string][]jsonItem }
	out, err := decoded[answer](c.call(ctx, "BatchGetItem", fmt.Appendf(nil, `{"RequestItems":{"%s":{"Keys":%s}}}`, table, keys)))
	return len(out.Responses[table]), err
}

// transactWrite puts items atomically. It sends a new token, as the SDKs do. After a conflict it tries again, as an application must.
func (c *minimalClient) transactWrite(ctx context.Context, table string, items []dynamoItem) error {
	puts := jsonList(items, func(item dynamoItem) string {
		return fmt.Sprintf(`{"Put":{"TableName":"%s","Item":%s}}`, table, item.json())
	})
	body := fmt.Appendf(nil, `{"ClientRequestToken":"%s","TransactItems":%s}`, rand.Text(), puts)
	for attempt := 1; ; attempt++ {
		answer, err := c.call(ctx, "TransactWriteItems", body)
		if err == nil || attempt == conflictAttempts || !bytes.Contains(answer, []byte(`"TransactionConflict"`)) {
			return err
		}
	}
}

// scan counts the items of the page that follows an item, and reports whether it is the last.
func (c *minimalClient) scan(ctx context.Context, table string, after []byte, limit int) (items int, last bool, _ error) {
	type answer struct {
		Items            []jsonItem
		LastEvaluatedKey json.RawMessage
	}
	out, err := decoded[answer](c.call(ctx, "Scan", fmt.Appendf(nil, `{"TableName":"%s","Limit":%d,"ExclusiveStartKey":{"id":{"S":"%s"}}}`, table, limit, after)))
	return len(out.Items), out.LastEvaluatedKey == nil, err
}

type jsonItem struct{ Data struct{ B []byte } }

func (c *minimalClient) getItem(ctx context.Context, table string, id []byte) ([]byte, error) {
	out, err := decoded[struct{ Item jsonItem }](c.call(ctx, "GetItem", fmt.Appendf(nil, `{"TableName":"%s","Key":{"id":{"S":"%s"}}}`, table, id)))
	return out.Item.Data.B, err
}

func (c *minimalClient) increment(ctx context.Context, table string) (int, error) {
	type answer struct {
		Attributes struct{ Hits struct{ N string } }
	}
	out, err := decoded[answer](c.call(ctx, "UpdateItem", fmt.Appendf(nil, `{"TableName":"%s","Key":{"id":{"S":"counter"}},`+
		`"UpdateExpression":"ADD hits :one","ExpressionAttributeValues":{":one":{"N":"1"}},"ReturnValues":"UPDATED_NEW"}`, table)))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(out.Attributes.Hits.N)
}

func (c *minimalClient) query(ctx context.Context, table string, index *string, owner string) (int, error) {
	from := fmt.Sprintf(`"TableName":"%s"`, table)
	if index != nil {
		from += fmt.Sprintf(`,"IndexName":"%s"`, *index)
	}
	out, err := decoded[struct{ Items []jsonItem }](c.call(ctx, "Query", fmt.Appendf(nil, `{%s,"KeyConditionExpression":"#o = :o",`+
		`"ExpressionAttributeNames":{"#o":"owner"},"ExpressionAttributeValues":{":o":{"S":"%s"}}}`, from, owner)))
	return len(out.Items), err
}
