package store

import (
	"context"
	"runtime"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/kv"
)

// Ref names an item's row.
type Ref struct {
	Table *Table
	Row   []byte
}

// Get reads an item, or returns nil if there is none. Its memory stays reserved until the request ends.
func (s *Store) Get(ctx context.Context, r Ref, consistent bool) (attr.Map, error) {
	pair, _, err := r.Table.rows.GetStale(ctx, r.Row, s.maxAge(consistent))
	if err != nil {
		return nil, err
	}
	return decode(new(memory.NewHold(ctx)), pair)
}

// GetEach reads items concurrently, and yields them in order until yield returns false. A missing one is nil.
func (s *Store) GetEach(ctx context.Context, refs []Ref, consistent bool, yield func(i int, item attr.Map) (more bool, err error)) error {
	held := memory.NewHold(ctx)
	defer held.Release()
	_, err := fetch(ctx, refs, s.maxAge(consistent), func(i int, pair kv.KV) (bool, error) {
		held.Release()
		item, err := decode(&held, pair)
		if err != nil {
			return false, err
		}
		return yield(i, item)
	})
	return err
}

func sizeOf(pairs []kv.KV) (bytes int) {
	for _, pair := range pairs {
		bytes += len(pair.Key) + len(pair.Value)
	}
	return bytes
}

// decoding holds a token for each long item that is being decoded. An item can take a hundred times its stored size, which is
// only known afterwards. So only one for each CPU is ever outside the gateway's memory budget.
var decoding = make(chan struct{}, runtime.GOMAXPROCS(0))

// decode returns the item of a row, or nil for the zero KV, and adds its memory to held.
func decode(held *memory.Hold, pair kv.KV) (attr.Map, error) {
	return decodeWith(held, pair, func() (attr.Map, error) {
		item, err := attr.Decode(pair.Value)
		if err != nil {
			return nil, apierr.New(apierr.Internal, "Row %q is not an item, because %v. Only gateways may write to this table.", pair.Key, err)
		}
		return item, nil
	})
}

// decodeWith is decode with a function that reads the row.
func decodeWith(held *memory.Hold, pair kv.KV, read func() (attr.Map, error)) (attr.Map, error) {
	if pair.Key == nil {
		return nil, nil
	} else if len(pair.Value) > memory.Allowance {
		decoding <- struct{}{}
		defer func() { <-decoding }()
	}
	item, err := read()
	if item == nil {
		return nil, err
	}
	return item, held.Add(attr.Footprint(item))
}
