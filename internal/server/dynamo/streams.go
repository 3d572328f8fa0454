package dynamo

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/server/dynamo/stream"
)

// streamOperations are those of the API of Streams, which shares the port.
var streamOperations = map[string]operation{
	"DescribeStream":   typed((*call).describeStream),
	"GetRecords":       typed((*call).getRecords),
	"GetShardIterator": typed((*call).getShardIterator),
	"ListStreams":      typed((*call).listStreams),
}

const (
	streamsPrefix = "DynamoDBStreams_20120810."
	// labelSeparator comes between a table's ARN and a stream's label.
	labelSeparator = "/stream/"
)

type streamSpecification struct {
	StreamEnabled  *bool
	StreamViewType schema.StreamView `json:",omitzero"`
}

func (s *streamSpecification) check(v *violations) {
	if s != nil {
		v.required("streamSpecification.streamEnabled", s.StreamEnabled != nil)
		v.enum("streamSpecification.streamViewType", string(s.StreamViewType),
			string(schema.NewImage), string(schema.OldImage), string(schema.BothImages), string(schema.NoImages))
	}
}

// applyTo lets a table without a stream pass when it is to have none, because tools send that with every change.
func (s *streamSpecification) applyTo(t *schema.Table) error {
	switch {
	case s == nil:
		return nil
	case !*s.StreamEnabled:
		store.EndStream(t)
		return nil
	case s.StreamViewType == "":
		return apierr.InvalidValue("StreamViewType is required when StreamEnabled is true")
	}
	return store.AddStream(t, s.StreamViewType)
}

// latestStream is the part of a table's description about its stream.
type latestStream struct {
	StreamSpecification                *streamSpecification `json:",omitzero"`
	LatestStreamArn, LatestStreamLabel string               `json:",omitzero"`
}

func (c *call) describeLatestStream(t *schema.Table) (d latestStream) {
	s := t.LatestStream()
	if s == nil {
		return d
	}
	name := stream.NameOf(t, s)
	d.LatestStreamArn = c.streamARN(name)
	d.LatestStreamLabel = name.Label
	if s.IsOn() {
		d.StreamSpecification = &streamSpecification{new(true), s.View}
	}
	return d
}

func (c *call) streamARN(name stream.Name) string {
	return c.tableARN(name.Table) + labelSeparator + name.Label
}

func streamName(arn string) (stream.Name, error) {
	table, label, ok := strings.Cut(arn, labelSeparator)
	if rest, again := strings.CutPrefix(label, labelSeparator[1:]); again { // the table itself is called "stream"
		table, label = table+"/stream", rest
	}
	if !ok || !strings.HasPrefix(arn, arnPrefix) {
		return stream.Name{}, apierr.Invalid("Invalid StreamArn: %.1024s. Use the LatestStreamArn that DescribeTable reports.", arn)
	}
	name, err := tableName(&table)
	return stream.Name{Table: name, Label: label}, err
}

// openStream reads a stream. v has the violations of the request's other parameters.
func (c *call) openStream(ctx context.Context, arn string, v violations) (*stream.Stream, error) {
	v.required("streamArn", arn != "")
	if err := v.err(); err != nil {
		return nil, err
	}
	name, err := streamName(arn)
	if err != nil {
		return nil, err
	}
	c.target.noteTables(name.Table)
	return stream.Open(ctx, c.store, name)
}

type listStreamsInput struct {
	TableName               *string
	ExclusiveStartStreamArn string
	Limit                   *int64
}

type listedStream struct{ StreamArn, StreamLabel, TableName string }

type listStreamsOutput struct {
	Streams                []listedStream
	LastEvaluatedStreamArn string `json:",omitzero"`
}

func (c *call) listStreams(ctx context.Context, in *listStreamsInput) (out listStreamsOutput, err error) {
	var v violations
	v.number("limit", in.Limit, 1, maxListed)
	if err := v.err(); err != nil {
		return out, err
	}
	var after stream.Name
	if in.ExclusiveStartStreamArn != "" {
		if after, err = streamName(in.ExclusiveStartStreamArn); err != nil {
			return out, err
		}
	}
	limit := int(*cmp.Or(in.Limit, new(int64(maxListed))))
	tables, err := c.tablesWithStreams(ctx, in.TableName, after.Table, limit)
	if err != nil {
		return out, err
	}
	out.Streams = []listedStream{}
	for _, t := range tables {
		for i := range t.Streams {
			name := stream.NameOf(t, &t.Streams[i])
			follows := cmp.Or(strings.Compare(name.Table, after.Table), strings.Compare(name.Label, after.Label)) > 0
			if follows && t.Streams[i].State != schema.StreamExpired {
				out.Streams = append(out.Streams, listedStream{c.streamARN(name), name.Label, name.Table})
			}
		}
	}
	slices.SortFunc(out.Streams, func(a, b listedStream) int {
		return cmp.Or(strings.Compare(a.TableName, b.TableName), strings.Compare(a.StreamLabel, b.StreamLabel))
	})
	if len(out.Streams) > limit {
		out.Streams = out.Streams[:limit]
		out.LastEvaluatedStreamArn = out.Streams[limit-1].StreamArn
	}
	return out, nil
}

// tablesWithStreams returns the tables of the given name, deleted ones included.
// Without a name, it returns those called first, and enough others to see whether a list goes on after limit.
func (c *call) tablesWithStreams(ctx context.Context, given *string, first string, limit int) (tables []*schema.Table, err error) {
	if given != nil {
		_, err := c.withTable(given, func(name string) (_ *schema.Table, err error) {
			tables, err = c.store.Schemas(ctx, name)
			return nil, err
		})
		return tables, err
	}
	if tables, err = c.store.ListStreamed(ctx, first, limit+1); err != nil || first == "" {
		return tables, err
	}
	begun, err := c.store.Schemas(ctx, first)
	if errors.Is(err, client.ErrNoTable) {
		return tables, nil
	}
	return append(begun, tables...), err
}

type describeStreamInput struct {
	StreamArn, ExclusiveStartShardID string
	Limit                            *int64
	ShardFilter                      *struct{ Type, ShardID string }
}

type streamDescription struct {
	StreamArn, StreamLabel, TableName string
	StreamStatus                      schema.StreamState
	StreamViewType                    schema.StreamView
	CreationRequestDateTime           float64
	KeySchema                         keySchema
	Shards                            []shardDescription
	LastEvaluatedShardID              string `json:"LastEvaluatedShardId,omitzero"`
}

type shardDescription struct {
	ShardID             string `json:"ShardId"`
	ParentShardID       string `json:"ParentShardId,omitzero"`
	SequenceNumberRange sequenceNumberRange
}

type sequenceNumberRange struct {
	StartingSequenceNumber string
	EndingSequenceNumber   string `json:",omitzero"`
}

// shardBytes is the memory of a shard's description, with that of a leaf that is being read.
const shardBytes = 4 << 10

func (c *call) describeStream(ctx context.Context, in *describeStreamInput) (out struct{ StreamDescription streamDescription }, _ error) {
	var v violations
	v.number("limit", in.Limit, 1, maxListed)
	if f := in.ShardFilter; f != nil {
		v.required("shardFilter.type", f.Type != "")
		v.enum("shardFilter.type", f.Type, "CHILD_SHARDS")
		v.required("shardFilter.shardId", f.ShardID != "")
	}
	s, err := c.openStream(ctx, in.StreamArn, v)
	if err != nil {
		return out, err
	}
	limit := int(*cmp.Or(in.Limit, new(int64(maxListed))))
	if err := newAnswerItems(ctx).held.Set(limit * shardBytes); err != nil {
		return out, err
	}
	var shards []stream.Shard
	var more bool
	if in.ShardFilter == nil {
		shards, more, err = s.Shards(ctx, in.ExclusiveStartShardID, limit)
	} else {
		shards, more, err = s.Children(ctx, in.ShardFilter.ShardID, in.ExclusiveStartShardID, limit)
	}
	d := streamDescription{StreamArn: c.streamARN(s.Name), StreamLabel: s.Name.Label, TableName: s.Name.Table, StreamStatus: s.State, StreamViewType: s.View,
		CreationRequestDateTime: float64(s.Created) / 1000, KeySchema: describeKey(s.Schema.Key), Shards: []shardDescription{}}
	for _, x := range shards {
		d.Shards = append(d.Shards, shardDescription{x.ID, x.ParentID, sequenceNumberRange{x.First, x.Last}})
	}
	if more {
		d.LastEvaluatedShardID = shards[len(shards)-1].ID
	}
	out.StreamDescription = d
	return out, err
}

type getShardIteratorInput struct {
	StreamArn, ShardID, SequenceNumber string
	ShardIteratorType                  stream.Start
	Timestamp                          *float64 // seconds since 1970
}

// second returns the one in which the Timestamp is, or 0. Records are dated by the second.
func (in *getShardIteratorInput) second() int64 {
	const never = 1 << 40
	return int64(min(max(*cmp.Or(in.Timestamp, new(float64)), 0), never))
}

func (c *call) getShardIterator(ctx context.Context, in *getShardIteratorInput) (out struct{ ShardIterator string }, _ error) {
	var v violations
	start := in.ShardIteratorType
	if v.required("shardId", in.ShardID != "") {
		v.text("shardId", in.ShardID, 28, 65)
	}
	v.required("shardIteratorType", start != "")
	v.enum("shardIteratorType", string(start),
		string(stream.AfterNumber), string(stream.Latest), string(stream.AtNumber), string(stream.TrimHorizon), string(stream.AtTime))
	s, err := c.openStream(ctx, in.StreamArn, v)
	if err != nil {
		return out, err
	}
	if needsNumber := start == stream.AtNumber || start == stream.AfterNumber; needsNumber != (in.SequenceNumber != "") {
		return out, apierr.Invalid("Give a SequenceNumber with the ShardIteratorType AT_SEQUENCE_NUMBER or AFTER_SEQUENCE_NUMBER, and with no other")
	}
	if (start == stream.AtTime) != (in.Timestamp != nil) {
		return out, apierr.Invalid("Give a Timestamp with the ShardIteratorType AT_TIMESTAMP, and with no other")
	}
	out.ShardIterator, err = s.Iterator(ctx, in.ShardID, start, in.SequenceNumber, in.second())
	return out, err
}
