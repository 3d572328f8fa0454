package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/internal/tool/records"
	"github.com/tagma-db/tagma/kv"
)

// dynamoDBSchema returns nil unless a store holds a DynamoDB table.
func dynamoDBSchema(ctx context.Context, s store) (*schema.Table, error) {
	t, ok := s.(*client.Table)
	if !ok {
		return nil, nil
	}
	return dynamoitems.SchemaOf(ctx, t)
}

// openRecords opens the input of a load. Unless the command has --raw, a DynamoDB table takes only items.
func (a *app) openRecords(job *records.Job, in io.Reader, found *schema.Table) (*records.Reader, error) {
	r, err := job.Open(in)
	if err != nil || found == nil || a.raw || r.Format == records.DynamoDB {
		return r, err
	}
	if _, err := r.Next(); err == io.EOF { // an empty input has no format
		return records.NewReader(records.DynamoDB, func() (records.Pair, int64, error) { return records.Pair{}, 0, io.EOF }), nil
	}
	return nil, advice.Refuse("give items whose values have their types, such as "+dynamoitems.ExampleKey(found)+"; only for the rows that dump --raw writes, add --raw",
		"table %q is a DynamoDB table, and the input does not begin with JSON that has items; nothing was loaded", a.table)
}

// recordAdapter returns what converts and checks each record of a load, or nil if the store has no DynamoDB schema.
func (a *app) recordAdapter(found *schema.Table) func(key, value []byte) ([]byte, []byte, error) {
	if found == nil {
		return nil
	}
	return func(key, value []byte) ([]byte, []byte, error) {
		newKey, newValue := found.Convert(key, value)
		if err := found.CheckRow(newKey, newValue); err != nil {
			return key, value, fmt.Errorf("key %.64q is not a row of DynamoDB table %q (%w)", key, a.table, err)
		}
		return newKey, newValue, nil
	}
}

// clearFences follows a load into a DynamoDB table, which may have replaced the schema. A gateway would go on writing with the
// one that it has cached, and so leave items out of the loaded indexes, for as long as a shard has a fence with that version.
func clearFences(ctx context.Context, t *client.Table) error {
	if _, _, err := t.Raw().Delete(ctx, kv.DeleteRange{Interval: schema.Fences}); err != nil {
		return unfinishedLoad(err, "gateways may still write with the table's earlier indexes")
	}
	return nil
}

// unfinishedLoad explains the failure of a step that follows the last record.
func unfinishedLoad(err error, effect string) error {
	cause, _ := advice.Split(err)
	return advice.Wrap(err, "repeat the load", "the records are loaded, but %s (%s)", effect, cause)
}

// dynamoDBLoad writes the rows of a load into a DynamoDB table. A load deletes no entries, so an index keeps the former entry of each
// item that it replaces. Gateways must therefore stop answering queries from entries alone, before the first row is written.
type dynamoDBLoad struct {
	table   *client.Table
	dropped atomic.Bool
}

func (l *dynamoDBLoad) putAll(ctx context.Context, ops []kv.Put) []error {
	if !l.dropped.Load() {
		if err := dropExact(ctx, l.table); err != nil {
			return slices.Repeat([]error{err}, len(ops))
		}
		l.dropped.Store(true)
	}
	return l.table.PutAll(ctx, ops)
}

// dropExactAfterLoad covers a table that has got its schema from the load, and an index that was created meanwhile.
func dropExactAfterLoad(ctx context.Context, t *client.Table) error {
	found, err := dynamoDBSchema(ctx, t)
	if found != nil {
		err = dropExact(ctx, t)
	}
	if err != nil {
		return unfinishedLoad(err, "if this is a DynamoDB table, its indexes may show outdated keys")
	}
	return nil
}

func dropExact(ctx context.Context, t *client.Table) error {
	return t.Raw().Update(ctx, func(tx *client.Tx) error {
		value, _, err := tx.Get(schema.Row)
		if err != nil {
			return err
		}
		found, _ := schema.Decode(value)
		if found != nil && (found.DropExact() || found.Settling) { // the write makes a task that is settling the schema start again
			tx.Put(schema.Row, found.Encode())
		}
		return nil
	})
}
