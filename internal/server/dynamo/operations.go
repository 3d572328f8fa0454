package dynamo

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"

	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// operation answers the body of an authenticated request.
type operation func(c *call, ctx context.Context, body []byte) ([]byte, error)

var operations = map[string]operation{
	"BatchGetItem":              typed((*call).batchGetItem),
	"BatchWriteItem":            typed((*call).batchWriteItem),
	"CreateTable":               strict((*call).createTable),
	"DeleteItem":                typed((*call).deleteItem),
	"DeleteTable":               typed((*call).deleteTable),
	"DescribeContinuousBackups": typed((*call).describeContinuousBackups),
	"DescribeEndpoints":         typed((*call).describeEndpoints),
	"DescribeTable":             typed((*call).describeTable),
	"DescribeTimeToLive":        typed((*call).describeTimeToLive),
	"GetItem":                   typed((*call).getItem),
	"ListTables":                typed((*call).listTables),
	"ListTagsOfResource":        typed((*call).listTags),
	"PutItem":                   typed((*call).putItem),
	"Query":                     decoded((*call).query),
	"Scan":                      decoded((*call).scan),
	"TagResource":               typed((*call).tagResource),
	"TransactGetItems":          typed((*call).transactGetItems),
	"TransactWriteItems":        typed((*call).transactWriteItems),
	"UntagResource":             typed((*call).untagResource),
	"UpdateContinuousBackups":   typed((*call).updateContinuousBackups),
	"UpdateItem":                typed((*call).updateItem),
	"UpdateTable":               strict((*call).updateTable),
	"UpdateTimeToLive":          typed((*call).updateTimeToLive),
}

// missingFeatures says what to do without an operation, by a part of its name. The first that matches applies.
var missingFeatures = [][2]string{
	{"Kinesis", "Tagma cannot write to Kinesis. Read the table's stream with GetRecords."},
	{"Execute", "Tagma has no PartiQL. Use the operations on items, Query and Scan."},
	{"Policy", "Tagma has no IAM policies. Give each application a client key with `tagma client add`."},
	{"GlobalTable", "Tagma has no global tables. One cluster can span data centres."},
	{"PointInTime", "Use `tagma revert`, which returns the live table to an earlier time."},
	{"Backup", "Use `tagma backup` and `tagma restore`."},
	{"Restore", "Use `tagma backup` and `tagma restore`."},
	{"Export", "Use `tagma dump --format dynamodb`."},
	{"Import", "Use `tagma load`."},
}

func unsupported(target string) error {
	advice := ""
	for _, feature := range missingFeatures {
		if advice == "" && strings.Contains(target, feature[0]) {
			advice = " " + feature[1]
		}
	}
	return apierr.New(apierr.UnknownOperation, "The operation %.100q is not supported.%s", target, advice)
}

// typed makes an operation of a function on the request's and the answer's JSON.
func typed[In, Out any](f func(*call, context.Context, *In) (Out, error)) operation {
	return decoded(func(c *call, ctx context.Context, in *In) ([]byte, error) {
		out, err := f(c, ctx, in)
		if err != nil {
			return nil, err
		}
		return encode(out), nil
	})
}

// decoded is typed for a function that encodes its own answer.
func decoded[In any](f func(*call, context.Context, *In) ([]byte, error)) operation {
	return func(c *call, ctx context.Context, body []byte) ([]byte, error) {
		if err := reserveRequest(ctx, body); err != nil {
			return nil, err
		}
		in := new(In)
		if err := input.CheckJSON(body); err != nil {
			return nil, apierr.New(apierr.Serialization, "The request cannot be decoded without changing it: %v", err)
		} else if err := json.Unmarshal(body, in); err != nil {
			return nil, apierr.New(apierr.Serialization, "The request is not the JSON of this operation: %v", err)
		}
		return f(c, ctx, in)
	}
}

func encode[T any](answer T) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(answer); err != nil {
		panic(err) // answers have no type that can fail
	}
	return b.Bytes()
}

// empty is a request or an answer without fields.
type empty struct{}
