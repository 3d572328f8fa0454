package dynamo

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
)

// The limits of a batch.
const (
	maxBatchGets   = 100
	maxBatchWrites = 25
	maxBatchAnswer = 16 << 20 // bytes of items
	// maxBatchText ends an answer too. Its JSON can be 45 times as long as its items. That would overload the gateway
	// until the client has received it, and an overload that lasts closes the connection.
	maxBatchText = 64 << 20
)

var errDuplicateKeys = apierr.Invalid("Provided list of item keys contains duplicates")

// hasDuplicates reports whether an item is named twice.
func hasDuplicates(refs []store.Ref) bool {
	type item struct {
		table *store.Table
		row   string
	}
	seen := map[item]bool{}
	for _, r := range refs {
		seen[item{r.Table, string(r.Row)}] = true
	}
	return len(seen) < len(refs)
}

// keysAndAttributes is a batch's reads in one table.
type keysAndAttributes struct {
	Keys []attr.JSONMap
	getOptions
}

type batchGetInput struct {
	RequestItems map[string]keysAndAttributes
	capacityOption
}

type batchGetOutput struct {
	Responses        map[string][]json.RawMessage
	UnprocessedKeys  map[string]keysAndAttributes
	ConsumedCapacity []*consumedCapacity `json:",omitzero"`
}

// batchGet is a read with its place in the request.
type batchGet struct {
	get
	given string // the table's name or ARN
	index int
	done  bool
}

func (in *batchGetInput) parse() (gets []*batchGet, _ error) {
	if len(in.RequestItems) == 0 {
		return nil, apierr.Invalid("The requestItems parameter is required for BatchGetItem")
	}
	var v violations
	in.check(&v)
	total := 0
	for given, reads := range in.RequestItems {
		v.bounds("", "RequestItems."+given+".member.Keys", "length", int64(len(reads.Keys)), 1, maxBatchGets)
		total += len(reads.Keys)
	}
	if err := v.err(); err != nil {
		return nil, err
	} else if total > maxBatchGets {
		return nil, apierr.Invalid("Too many items requested for the BatchGetItem call")
	}
	for _, given := range slices.Sorted(maps.Keys(in.RequestItems)) {
		reads := in.RequestItems[given]
		name, err := tableName(&given)
		if err != nil {
			return nil, err
		}
		projection, err := reads.parse()
		if err != nil {
			return nil, err
		}
		for i := range reads.Keys {
			key, err := reads.Keys[i].Map()
			if err != nil {
				return nil, err
			}
			gets = append(gets, &batchGet{get: get{name, key, projection}, given: given, index: i})
		}
	}
	return gets, nil
}

func (c *call) batchGetItem(ctx context.Context, in *batchGetInput) (out batchGetOutput, _ error) {
	gets, err := in.parse()
	if err != nil {
		return out, err
	}
	names := make([]string, len(gets))
	for i, g := range gets {
		names[i] = g.table
	}
	unavailable := c.store.Unavailable(ctx, names)
	reachable := slices.DeleteFunc(slices.Clone(gets), func(g *batchGet) bool { return unavailable[g.table] != nil })
	if len(reachable) == 0 {
		return out, unavailable[names[0]]
	}
	names = slices.DeleteFunc(names, func(name string) bool { return unavailable[name] != nil })
	err = c.use(ctx, names, func(tables store.Tables) (err error) {
		refs := make([]store.Ref, len(reachable))
		for i, g := range reachable {
			g.done = false
			if refs[i], err = g.ref(tables); err != nil {
				return err
			}
		}
		if hasDuplicates(refs) {
			return errDuplicateKeys
		}
		out, err = c.readBatch(ctx, in, reachable, refs)
		return err
	})
	out.UnprocessedKeys = in.unprocessed(gets)
	return out, err
}

// readBatch marks the reads that its answer has as done.
func (c *call) readBatch(ctx context.Context, in *batchGetInput, gets []*batchGet, refs []store.Ref) (batchGetOutput, error) {
	out := batchGetOutput{Responses: map[string][]json.RawMessage{}}
	for given := range in.RequestItems {
		out.Responses[given] = []json.RawMessage{}
	}
	m, items, size := meter{capacityOption: in.capacityOption}, newAnswerItems(ctx), 0
	text := 0
	// If one table needs a quorum, stale reads of the others would not bring the answer sooner.
	consistent := slices.ContainsFunc(gets, func(g *batchGet) bool { return in.RequestItems[g.given].ConsistentRead })
	err := c.store.GetEach(ctx, refs, consistent, func(i int, row store.Row) (bool, error) {
		g := gets[i]
		item, itemSize, err := g.selectFrom(row)
		if err != nil || size+itemSize > maxBatchAnswer || text >= maxBatchText {
			return false, err
		}
		var raw json.RawMessage
		if item != nil {
			if raw, err = items.marshal(item); err != nil {
				return false, err
			}
		}
		g.done = true
		size += itemSize
		text += len(raw)
		m.read(schema.View{Table: refs[i].Table.Schema}, itemSize, in.RequestItems[g.given].ConsistentRead)
		if raw != nil {
			out.Responses[g.given] = append(out.Responses[g.given], raw)
		}
		return true, nil
	})
	out.ConsumedCapacity = m.tables
	return out, err
}

// selectFrom returns what the answer has of a row's item, or nil if there is none, and the size of the whole item.
func (g *batchGet) selectFrom(row store.Row) (_ attr.Item, size int, _ error) {
	if g.projection == nil {
		if checked, ok := row.Check(); ok {
			return checked, checked.Size(), nil
		}
	}
	item, err := row.Decode()
	if item == nil {
		return nil, 0, err
	}
	return g.projection.Of(item), item.Size(), nil
}

// unprocessed returns the request for the reads that are not done.
func (in *batchGetInput) unprocessed(gets []*batchGet) map[string]keysAndAttributes {
	left := map[string]keysAndAttributes{}
	for _, g := range gets {
		if reads := in.RequestItems[g.given]; !g.done {
			left[g.given] = keysAndAttributes{append(left[g.given].Keys, reads.Keys[g.index]), reads.getOptions}
		}
	}
	return left
}

type writeRequest struct {
	PutRequest    *struct{ Item attr.JSONMap } `json:",omitzero"`
	DeleteRequest *struct{ Key attr.JSONMap }  `json:",omitzero"`
}

type batchWriteInput struct {
	RequestItems map[string][]writeRequest
	capacityOption
	collectionOption
}

type batchWriteOutput struct {
	UnprocessedItems map[string][]writeRequest
	writesOutput
}

// batchWrite is a write with its place in the request, and its result.
type batchWrite struct {
	*write
	given   string // the table's name or ARN
	request writeRequest

	tried   bool
	ref     store.Ref
	outcome store.Outcome
	err     error
}

func (in *batchWriteInput) parse() (writes []*batchWrite, err error) {
	if len(in.RequestItems) == 0 {
		return nil, apierr.Invalid("The requestItems parameter is required for BatchWriteItem")
	}
	var v violations
	in.capacityOption.check(&v)
	in.collectionOption.check(&v)
	total := 0
	for given, requests := range in.RequestItems {
		if len(requests) < 1 || len(requests) > maxBatchWrites {
			v.add(quote(fmt.Sprintf("{%s=[%d requests]}", given, len(requests))), "requestItems", fmt.Sprintf(
				"Map value must satisfy constraint: [Member must have length less than or equal to %d, Member must have length greater than or equal to 1]", maxBatchWrites))
		}
		total += len(requests)
	}
	if err := v.err(); err != nil {
		return nil, err
	} else if total > maxBatchWrites {
		return nil, apierr.Invalid("Too many items requested for the BatchWriteItem call")
	}
	for _, given := range slices.Sorted(maps.Keys(in.RequestItems)) {
		for _, request := range in.RequestItems[given] {
			w := &batchWrite{given: given, request: request}
			if (request.PutRequest == nil) == (request.DeleteRequest == nil) {
				return nil, apierr.Invalid("Each request of BatchWriteItem must have either a PutRequest or a DeleteRequest")
			} else if request.PutRequest != nil {
				w.write, err = (&writeInput{TableName: &given, Item: request.PutRequest.Item}).parse(putWrite, nil)
			} else {
				w.write, err = (&writeInput{TableName: &given, Key: request.DeleteRequest.Key}).parse(deleteWrite, nil)
			}
			if err != nil {
				return nil, err
			}
			writes = append(writes, w)
		}
	}
	return writes, nil
}

// batchWriteItem checks all writes before it carries out any.
func (c *call) batchWriteItem(ctx context.Context, in *batchWriteInput) (out batchWriteOutput, _ error) {
	writes, err := in.parse()
	if err != nil {
		return out, err
	}
	if err := c.writeEach(ctx, writes); err != nil {
		return out, err
	}
	out.UnprocessedItems = map[string][]writeRequest{}
	m, done := meter{capacityOption: in.capacityOption}, 0
	for _, w := range writes {
		switch {
		case w.err == nil:
			done++
			out.add(&m, in.collectionOption, w.write, w.ref, w.outcome)
		case w.tried && store.Explain(w.err).Code == apierr.Internal:
			return out, w.err
		default:
			out.UnprocessedItems[w.given], err = append(out.UnprocessedItems[w.given], w.request), cmp.Or(err, w.err)
		}
	}
	if done == 0 {
		return out, err
	}
	return out, nil
}

// writeEach gives each write its result, unless one of them is not valid.
func (c *call) writeEach(ctx context.Context, writes []*batchWrite) error {
	names := make([]string, len(writes))
	for i, w := range writes {
		names[i] = w.table
	}
	unavailable := c.store.Unavailable(ctx, names)
	var plain []*write
	for _, w := range writes {
		if w.err = unavailable[w.table]; w.err == nil {
			w.tried = true
			plain = append(plain, w.write)
		}
	}
	if err := c.useChanges(ctx, plain, errDuplicateKeys, func([]store.Change) error { return nil }); err != nil {
		return err
	}
	var all sync.WaitGroup
	for _, w := range writes {
		if w.tried {
			all.Go(func() { w.ref, w.outcome, w.err = c.write(ctx, w.write, len(plain)) })
		}
	}
	all.Wait()
	// The writes may have taken the memory from each other. One by itself lets the client get on.
	if w := writes[0]; len(writes) > 1 && !slices.ContainsFunc(writes, func(w *batchWrite) bool { return !apierr.LacksMemory(w.err) }) {
		w.ref, w.outcome, w.err = c.write(ctx, w.write, 1)
	}
	return nil
}

// useChanges is store.Store.Use for writes. It fails with duplicate if two of them have the same item.
func (c *call) useChanges(ctx context.Context, writes []*write, duplicate error, do func([]store.Change) error) error {
	names := make([]string, len(writes))
	for i, w := range writes {
		names[i] = w.table
	}
	return c.use(ctx, names, func(tables store.Tables) (err error) {
		changes, refs := make([]store.Change, len(writes)), make([]store.Ref, len(writes))
		for i, w := range writes {
			if changes[i], err = w.change(tables); err != nil {
				return err
			}
			refs[i] = changes[i].Ref
		}
		if hasDuplicates(refs) {
			return duplicate
		}
		return do(changes)
	})
}
