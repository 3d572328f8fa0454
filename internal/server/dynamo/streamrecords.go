package dynamo

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/stream"
)

const (
	maxRecords = 1000 // in one answer
	// recordBytes is the memory of a record's JSON, apart from its keys and images.
	recordBytes = answerCopies * 512
)

type getRecordsInput struct {
	ShardIterator string
	Limit         *int64
}

type getRecordsOutput struct {
	Records           []streamRecord
	NextShardIterator string `json:",omitzero"`
}

type streamRecord struct {
	Region   string       `json:"awsRegion"`
	ID       string       `json:"eventID"`
	Name     string       `json:"eventName"`
	Source   string       `json:"eventSource"`
	Version  string       `json:"eventVersion"`
	Change   recordChange `json:"dynamodb"`
	Identity identity     `json:"userIdentity,omitzero"`
}

type recordChange struct {
	ApproximateCreationDateTime int64
	Keys, NewImage, OldImage    json.RawMessage `json:",omitzero"`
	SequenceNumber              string
	SizeBytes                   int
	StreamViewType              schema.StreamView
}

type identity struct {
	PrincipalID string `json:"PrincipalId"`
	Type        string
}

func (c *call) getRecords(ctx context.Context, in *getRecordsInput) (out getRecordsOutput, err error) {
	var v violations
	v.required("shardIterator", in.ShardIterator != "")
	v.number("limit", in.Limit, 1, maxRecords)
	if err := v.err(); err != nil {
		return out, err
	}
	out.Records = []streamRecord{}
	items := newAnswerItems(ctx)
	out.NextShardIterator, err = stream.Read(ctx, c.store, in.ShardIterator, int(*cmp.Or(in.Limit, new(int64(maxRecords)))), func(r stream.Record) error {
		record, err := c.encodeRecord(items, r)
		if err == nil {
			out.Records = append(out.Records, record)
		}
		return err
	})
	return out, err
}

func (c *call) encodeRecord(items *answerItems, r stream.Record) (streamRecord, error) {
	change := recordChange{ApproximateCreationDateTime: r.Time, SequenceNumber: r.Number, StreamViewType: r.View}
	encode := func(item attr.Item) (json.RawMessage, error) {
		if item == nil {
			return nil, nil
		}
		change.SizeBytes += item.Size()
		return items.marshal(item)
	}
	var errs [4]error
	errs[0] = items.held.Add(recordBytes + answerCopies*len(c.signature.Region))
	change.Keys, errs[1] = encode(r.Keys)
	change.OldImage, errs[2] = encode(r.Old)
	change.NewImage, errs[3] = encode(r.New)
	record := streamRecord{Region: c.signature.Region, ID: r.ID, Name: r.Event, Source: "aws:dynamodb", Version: "1.1", Change: change}
	if r.Expired {
		record.Identity = identity{"dynamodb.amazonaws.com", "Service"}
	}
	return record, cmp.Or(errs[:]...)
}
