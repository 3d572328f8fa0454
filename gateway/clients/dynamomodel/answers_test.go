package dynamomodel

import (
	"context"
	"maps"
	"net/http/httptest"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/dynamodbstreams"
	"github.com/aws/aws-sdk-go-v2/service/dynamodbstreams/types"
)

// elsewhere are the fields of answers that need more than this table. The tests of package dynamo read them.
var elsewhere = []string{
	"DescribeStreamOutput.StreamDescription.Shards.ParentShardId", // a split
	"GetRecordsOutput.Records.UserIdentity",                       // an expired item
}

// fieldsSeen says for each field of the SDK's answers whether a gateway has filled it in.
type fieldsSeen map[string]bool

func (seen fieldsSeen) note(t *testing.T, path string, v reflect.Value) {
	seen[path] = seen[path] || !v.IsZero()
	if v.IsZero() {
		return
	}
	if values := v.MethodByName("Values"); values.IsValid() {
		known := false
		for _, value := range values.Call(nil)[0].Seq2() {
			known = known || value.Equal(v)
		}
		if !known {
			t.Errorf("%s has the value %s, which the SDK lacks", path, v)
		}
	}
	switch v = reflect.Indirect(v); {
	case v.Kind() == reflect.Slice:
		for _, element := range v.Seq2() {
			seen.note(t, path, element)
		}
	case v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[time.Time]():
		for field, value := range v.Fields() {
			if field.IsExported() && field.Name != "ResultMetadata" {
				seen.note(t, path+"."+field.Name, value)
			}
		}
	}
}

func noted[T dynamodbstreams.ListStreamsOutput | dynamodbstreams.DescribeStreamOutput |
	dynamodbstreams.GetShardIteratorOutput | dynamodbstreams.GetRecordsOutput](
	t *testing.T, seen fieldsSeen, output *T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	seen.note(t, reflect.TypeFor[T]().Name(), reflect.ValueOf(output))
}

// The SDK itself decodes the answers, so a misspelt name leaves its field empty.
func TestAnswersOfStreamsHaveEveryField(t *testing.T) {
	t.Parallel()
	g, ctx, seen := startGateway(t), t.Context(), fieldsSeen{}
	server := httptest.NewServer(g.handler)
	defer server.Close()
	credentials := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return g.credentials, nil
	})
	sdk := dynamodbstreams.NewFromConfig(aws.Config{Region: region, BaseEndpoint: &server.URL, Credentials: credentials})
	for version := range 2 {
		g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": "a"}, "version": {"N": "`+strconv.Itoa(version)+`"}}}`)
	}
	g.do("DeleteTable", `{"TableName": "items"}`) // which closes the shards
	g.createTable()

	listed, err := sdk.ListStreams(ctx, &dynamodbstreams.ListStreamsInput{Limit: new(int32(1))})
	noted(t, seen, listed, err)
	page := &dynamodbstreams.DescribeStreamInput{StreamArn: listed.Streams[0].StreamArn, Limit: new(int32(1))}
	for more := true; more; more = page.ExclusiveStartShardId != nil {
		described, err := sdk.DescribeStream(ctx, page)
		noted(t, seen, described, err)
		page.ExclusiveStartShardId = described.StreamDescription.LastEvaluatedShardId
		start, err := sdk.GetShardIterator(ctx, &dynamodbstreams.GetShardIteratorInput{StreamArn: page.StreamArn,
			ShardId: described.StreamDescription.Shards[0].ShardId, ShardIteratorType: types.ShardIteratorTypeTrimHorizon})
		noted(t, seen, start, err)
		for iterator := start.ShardIterator; iterator != nil; {
			records, err := sdk.GetRecords(ctx, &dynamodbstreams.GetRecordsInput{ShardIterator: iterator, Limit: new(int32(1))})
			noted(t, seen, records, err)
			iterator = records.NextShardIterator
		}
	}
	for _, path := range slices.Sorted(maps.Keys(seen)) {
		if !seen[path] && !slices.Contains(elsewhere, path) {
			t.Errorf("no answer has %s", path)
		}
	}
}
