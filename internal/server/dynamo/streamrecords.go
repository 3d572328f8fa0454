package dynamo

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/stream"
)

const (
	maxRecords = 1000 // in one answer
	// recordBytes bounds a record's JSON, apart from its region, keys and images.
	recordBytes = 512
)

type getRecordsInput struct {
	ShardIterator string
	Limit         *int64
}

// getRecords writes its own JSON, because package json would parse each image again.
func (c *call) getRecords(ctx context.Context, in *getRecordsInput) ([]byte, error) {
	var v violations
	v.required("shardIterator", in.ShardIterator != "")
	v.number("limit", in.Limit, 1, maxRecords)
	if err := v.err(); err != nil {
		return nil, err
	}
	var records [][]byte
	answer, region := newAnswerItems(ctx), appendQuoted(nil, c.signature.Region)
	next, err := stream.Read(ctx, c.store, in.ShardIterator, int(*cmp.Or(in.Limit, new(int64(maxRecords)))), func(r stream.Record) error {
		size := recordBytes + len(region)
		for _, item := range recordItems(&r) {
			size += item.JSONSize()
		}
		err := answer.held.Add(answerCopies * size)
		if err == nil {
			records = append(records, appendRecord(make([]byte, 0, size), region, &r))
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return joinInto("Records", records, encode(struct {
		NextShardIterator string `json:",omitzero"`
	}{next})), nil
}

type namedItem struct {
	attr.Item
	name string
}

func recordItems(r *stream.Record) []namedItem {
	all := []namedItem{{r.Keys, "Keys"}, {r.New, "NewImage"}, {r.Old, "OldImage"}}
	return slices.DeleteFunc(all, func(x namedItem) bool { return x.Item == nil })
}

func appendQuoted(b []byte, text string) []byte {
	b, _ = jsontext.AppendQuote(b, text) // it replaces invalid UTF-8, which is all that it reports
	return b
}

// appendRecord takes the region as JSON. The texts that the gateway has made itself need no escapes.
func appendRecord(b, region []byte, r *stream.Record) []byte {
	b = append(append(b, `{"awsRegion":`...), region...)
	b = append(b, `,"eventID":"`+r.ID+`","eventName":"`+r.Event+`","eventSource":"aws:dynamodb","eventVersion":"1.1"`...)
	b = strconv.AppendInt(append(b, `,"dynamodb":{"ApproximateCreationDateTime":`...), r.Time, 10)
	size := 0
	for _, item := range recordItems(r) {
		b = item.AppendJSON(append(b, `,"`+item.name+`":`...))
		size += item.Size()
	}
	b = append(b, `,"SequenceNumber":"`+r.Number+`","SizeBytes":`+strconv.Itoa(size)...)
	b = append(appendQuoted(append(b, `,"StreamViewType":`...), string(r.View)), '}')
	if r.Expired {
		b = append(b, `,"userIdentity":{"PrincipalId":"dynamodb.amazonaws.com","Type":"Service"}`...)
	}
	return append(b, '}')
}
