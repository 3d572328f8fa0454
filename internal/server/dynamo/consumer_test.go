package dynamo_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

const (
	streamsAPI = "DynamoDBStreams_20120810."
	getRecords = streamsAPI + "GetRecords"
	bothImages = "NEW_AND_OLD_IMAGES"

	notFound = "ResourceNotFoundException"
	trimmed  = "TrimmedDataAccessException"
	invalid  = "ValidationException"
)

type record struct {
	EventID, EventName string
	UserIdentity       struct{ PrincipalID, Type string }
	Dynamodb           struct {
		ApproximateCreationDateTime int64
		Keys, OldImage, NewImage    attr.JSONMap
		SequenceNumber              string
	}
}

func (r record) id() string { return *r.Dynamodb.Keys["id"].S }

// String reads like "MODIFY a red>blue".
func (r record) String() string {
	colour := func(item attr.JSONMap) string {
		if item["colour"].S == nil {
			return ""
		}
		return *item["colour"].S
	}
	return fmt.Sprintf("%s %s %s>%s", r.EventName, r.id(), colour(r.Dynamodb.OldImage), colour(r.Dynamodb.NewImage))
}

type streamShard struct {
	ShardID, ParentShardID string
	SequenceNumberRange    struct{ StartingSequenceNumber, EndingSequenceNumber string }
}

// streamAnswer has the fields of all operations on streams.
type streamAnswer struct {
	Streams                          []struct{ StreamArn, TableName string }
	LastEvaluatedStreamArn           string
	ShardIterator, NextShardIterator string
	Records                          []record
	StreamDescription                struct {
		StreamStatus, LastEvaluatedShardID string
		Shards                             []streamShard
	}
}

// consumer reads one stream through a gateway.
type consumer struct {
	*gateway
	arn string
}

func (g *gateway) askStreams(code, operation, format string, args ...any) (a streamAnswer) {
	g.Helper()
	g.must(json.Unmarshal(g.expect(code, streamsAPI+operation, format, args...).Raw, &a))
	return a
}

// listStreams reads the list in pages of one. parameters are further fields, each after a comma.
func (g *gateway) listStreams(parameters string) (arns []string) {
	g.Helper()
	for after := ""; ; {
		page := g.askStreams("", "ListStreams", `{"Limit": 1, "ExclusiveStartStreamArn": %q%s}`, after, parameters)
		for _, s := range page.Streams {
			arns = append(arns, s.StreamArn)
		}
		if after = page.LastEvaluatedStreamArn; after == "" {
			return arns
		}
	}
}

// createStreamed is create for a table that has a stream from the start.
func (g *gateway) createStreamed(shards int, view string) consumer {
	g.Helper()
	_, err := g.client.ControlPlane().CreateOrdered(g.Context(), "items", shards)
	g.must(err)
	g.defineStreamed("items", view)
	return g.latestStream()
}

func (g *gateway) defineStreamed(name, view string) {
	g.Helper()
	g.do("CreateTable", `{"TableName": %q, "BillingMode": "PAY_PER_REQUEST", "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
		"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}], "StreamSpecification": {"StreamEnabled": true, "StreamViewType": %q}}`, name, view)
}

const (
	enableStream  = `{"TableName": "items", "StreamSpecification": {"StreamEnabled": true, "StreamViewType": "NEW_AND_OLD_IMAGES"}}`
	disableStream = `{"TableName": "items", "StreamSpecification": {"StreamEnabled": false}}`
)

// switchStream needs a gateway that runs the background tasks.
func (g *gateway) switchStream(request string) consumer {
	g.Helper()
	g.do("UpdateTable", "%s", request)
	g.awaitActive()
	return g.latestStream()
}

func (g *gateway) awaitActive() {
	g.Helper()
	testcluster.Until(g, "the table is active", func() bool { return g.do("DescribeTable", `{"TableName": "items"}`).Table.TableStatus == "ACTIVE" })
}

func (g *gateway) latestStream() consumer {
	g.Helper()
	return consumer{g, g.do("DescribeTable", `{"TableName": "items"}`).Table.LatestStreamArn}
}

func (c consumer) status() string {
	c.Helper()
	return c.askStreams("", "DescribeStream", `{"StreamArn": %q}`, c.arn).StreamDescription.StreamStatus
}

// shards reads the list in short pages.
func (c consumer) shards() (all []streamShard) {
	c.Helper()
	for after := ""; ; {
		d := c.askStreams("", "DescribeStream", `{"StreamArn": %q, "Limit": 3, "ExclusiveStartShardId": %q}`, c.arn, after).StreamDescription
		all = append(all, d.Shards...)
		if after = d.LastEvaluatedShardID; after == "" {
			return all
		}
	}
}

// seek returns an iterator, or expects a code.
func (c consumer) seek(code, shardID, start, number string) string {
	c.Helper()
	return c.askStreams(code, "GetShardIterator", `{"StreamArn": %q, "ShardId": %q, "ShardIteratorType": %q, "SequenceNumber": %q}`, c.arn, shardID, start, number).ShardIterator
}

// drain reads until the iterator stands still, and returns it. It is empty at the end of a closed shard.
func (c consumer) drain(iterator string, limit int) (records []record, next string) {
	c.Helper()
	for previous := ""; iterator != "" && iterator != previous; {
		a := c.askStreams("", "GetRecords", `{"ShardIterator": %q, "Limit": %d}`, iterator, limit)
		if len(a.Records) > limit {
			c.Errorf("a page has %d records, and the limit is %d", len(a.Records), limit)
		}
		records = append(records, a.Records...)
		previous, iterator = iterator, a.NextShardIterator
	}
	return records, iterator
}

// readAll reads each shard after its parent, and checks the sequence numbers.
func (c consumer) readAll(limit int) (all []record) {
	c.Helper()
	ends := map[string]string{"": ""}
	for _, s := range c.shards() {
		records, next := c.drain(c.seek("", s.ShardID, "TRIM_HORIZON", ""), limit)
		parentEnd, listed := ends[s.ParentShardID]
		numbers := []string{parentEnd, s.SequenceNumberRange.StartingSequenceNumber}
		for _, r := range records {
			numbers = append(numbers, r.Dynamodb.SequenceNumber)
		}
		if ends[s.ShardID] = s.SequenceNumberRange.EndingSequenceNumber; next == "" {
			numbers = append(numbers, ends[s.ShardID])
		}
		if !listed || !slices.IsSorted(numbers) || len(slices.Compact(slices.Clone(numbers))) != len(numbers) {
			c.Errorf("shard %+v does not follow its parent, or its numbers do not rise: %v", s, numbers)
		}
		all = append(all, records...)
	}
	return all
}

// expectRecords compares the records of each item in their order.
func (g *gateway) expectRecords(records []record, want ...string) {
	g.Helper()
	var got []string
	for _, r := range records {
		got = append(got, r.String())
	}
	byItem := func(a, b string) int { return strings.Compare(strings.Fields(a)[1], strings.Fields(b)[1]) }
	want = slices.Clone(want)
	slices.SortStableFunc(got, byItem)
	slices.SortStableFunc(want, byItem)
	if !slices.Equal(got, want) {
		g.Errorf("got %d records %.2000s\nwant %d: %.2000s", len(got), fmt.Sprintf("%q", got), len(want), fmt.Sprintf("%q", want))
	}
}

func (g *gateway) remove(id string) {
	g.Helper()
	g.do("DeleteItem", `{"TableName": "items", "Key": {"id": {"S": %q}}}`, id)
}
