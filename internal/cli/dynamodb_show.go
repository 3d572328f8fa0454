package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/txnparts"
	"github.com/tagma-db/tagma/internal/server/dynamo"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/kv"
)

// schemaPatience bounds the read of a schema from a table that is unlikely to have one, by a command that names plain
// keys. The schema's shard may be down while the one that the command needs is not.
const schemaPatience = 2 * time.Second

// itemFinder lets a command that reads keys read the items of a DynamoDB table instead.
type itemFinder struct {
	raw      bool
	keyspace string
	patience time.Duration         // see schemaPatience; 0 for no bound
	verify   *client.VerifyOptions // nil for a read from a quorum
	warn     func(text string)
}

func (a *app) itemFinder() itemFinder {
	return itemFinder{raw: a.raw, keyspace: a.keyspace, patience: schemaPatience, warn: func(text string) { a.warn(a.cmd, text) }}
}

// schemaOf returns nil if the command is to show the store's keys as they are.
func (f itemFinder) schemaOf(ctx context.Context, s store) (*schema.Table, error) {
	t, isTable := s.(*client.Table)
	if !isTable || f.raw {
		return nil, nil
	}
	read := func(ctx context.Context) (*schema.Table, error) {
		if f.verify != nil {
			return dynamoitems.VerifiedSchemaOf(ctx, t, *f.verify)
		}
		return dynamoitems.SchemaOf(ctx, t)
	}
	if f.patience == 0 || t.ControlPlane().IsOrdered() || f.keyspace == dynamo.DefaultKeyspace {
		return read(ctx)
	}
	brief, cancel := context.WithTimeout(ctx, f.patience)
	defer cancel()
	found, err := read(brief)
	if err == nil || ctx.Err() != nil || errors.Is(err, client.ErrNoTable) {
		return found, err
	}
	f.warn(fmt.Sprintf("cannot tell whether this is a DynamoDB table, so its keys are read as they are stored (%s)", oneLine(err.Error())))
	return nil, nil
}

// find returns nil unless the store has items. It then reads keys as a selection of items, and replaces them with their rows.
func (f itemFinder) find(ctx context.Context, s store, keys *kv.Interval) (*dynamoitems.Selection, error) {
	if t, isTable := s.(*client.Table); isTable {
		if _, across := t.Route(*keys); across != nil || dynamoitems.IsJSONKey(string(keys.Key)) {
			f.patience = 0 // the command needs every shard anyway, or is meant for an item
		}
	}
	found, err := f.schemaOf(ctx, s)
	if found == nil {
		return nil, err
	}
	return selectItems(found, keys)
}

// refuseRows refuses a part of a transaction that reads a DynamoDB table, where it would find no item. The client refuses one that writes.
func (f itemFinder) refuseRows(ctx context.Context, s store, where txnparts.Store, op kv.Txn) error {
	if !kv.ReadOnly(op) {
		return nil
	}
	f.keyspace = where.Keyspace
	found, err := f.schemaOf(ctx, s)
	if found == nil {
		return err
	}
	return advice.Refuse("read its items with `tagma get`; for stored rows, add --raw", "table %q is a DynamoDB table, and txn takes no items", where.Table)
}

func selectItems(table *schema.Table, keys *kv.Interval) (*dynamoitems.Selection, error) {
	next := "give a value of the partition key, or a key such as '" + dynamoitems.ExampleKey(table) + "'; for stored rows, add --raw" //quoted: it is a form to fill in
	key, isPrefix := string(keys.Key), len(keys.End) > 0
	if bytes.Equal(keys.Key, everything.Key) && bytes.Equal(keys.End, everything.End) {
		key = ""
	} else if isPrefix && !bytes.Equal(keys.End, kv.Prefix(keys.Key).End) {
		return nil, usage(next, "the items of a DynamoDB table have no order, so they have no ranges")
	}
	items, err := dynamoitems.Select(table, key, isPrefix)
	if err != nil {
		return nil, usage(next, "the key names no item of this DynamoDB table: %v", err)
	}
	*keys = items.Rows
	return items, nil
}

// itemPages returns the range to read for some items, and a function that passes its pages on to yield as items.
// Without items, it changes neither. Replicas cannot tell which items have a prefix, so it then counts and limits them itself.
func itemPages(items *dynamoitems.Selection, op kv.Range, yield func(kv.RangeReply, int64) error) (kv.Range, func(kv.RangeReply, int64) error) {
	if items == nil {
		return op, yield
	}
	wanted, count := op, int64(0)
	if items.Filters() {
		op.Limit, op.NoCount, op.KeysOnly, op.CountOnly = 0, true, op.KeysOnly || op.CountOnly, false
	}
	return op, func(page kv.RangeReply, revision int64) error {
		if items.Filters() {
			page.KVs = slices.DeleteFunc(page.KVs, func(row kv.KV) bool { return !items.Has(row.Key) })
			page.Count = int64(len(page.KVs))
			if wanted.CountOnly {
				page.KVs = nil
			} else if wanted.Limit > 0 {
				page.KVs = page.KVs[:min(page.Count, max(wanted.Limit-count, 0))]
			}
			count += page.Count
			page.More = wanted.Limit > 0 && count > wanted.Limit && !wanted.CountOnly
		}
		for i, row := range page.KVs {
			page.KVs[i] = items.Show(row)
		}
		return yield(page, revision)
	}
}

// itemEvents returns the events of the selected items, as changes of items.
func itemEvents(items *dynamoitems.Selection, events []kv.Event) (shown []kv.Event) {
	for _, e := range events {
		if !items.Has(e.KV.Key) {
			continue
		}
		e.KV = items.Show(e.KV)
		if e.Prev != nil {
			e.Prev = new(items.Show(*e.Prev))
		}
		shown = append(shown, e)
	}
	return shown
}

const itemsHelp = `In a DynamoDB table, keys and items are shown in DynamoDB JSON. A key is given in the
same way, as in '{"id":{"S":"ann"}}', or as a value of the partition key, such as ann.
Without its sort key, it selects the whole partition. A prefix applies to the partition
key, and reads the whole table.`
