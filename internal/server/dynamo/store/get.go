package store

import (
	"context"
	"runtime"

	"github.com/tagma-db/tagma/internal/base/memory"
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
	return s.decode(r.Table, new(memory.NewHold(ctx)), pair)
}

// GetEach reads items concurrently, and yields them in order until yield returns false. A missing one is nil.
func (s *Store) GetEach(ctx context.Context, refs []Ref, consistent bool, yield func(i int, item attr.Map) (more bool, err error)) error {
	held := memory.NewHold(ctx)
	defer held.Release()
	_, err := fetch(ctx, refs, s.maxAge(consistent), func(i int, pair kv.KV) (bool, error) {
		held.Release()
		item, err := s.decode(refs[i].Table, &held, pair)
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

// decode returns the item of a row, or nil for the zero KV, and adds its memory to held. It fails only for lack of that memory.
// A row that is no item of the table was not written by a gateway. It counts as missing, so that it keeps nobody from the others.
func (s *Store) decode(t *Table, held *memory.Hold, pair kv.KV) (attr.Map, error) {
	if pair.Key == nil {
		return nil, nil
	} else if len(pair.Value) > memory.Allowance {
		decoding <- struct{}{}
		defer func() { <-decoding }()
	}
	item, err := t.Schema.DecodeItem(pair.Key, pair.Value)
	if err != nil {
		if s.skips.take() {
			s.Log.Warn("skipped a row of a DynamoDB table that is not an item; delete it with `tagma del`, and write to the table only through a gateway",
				"table", t.stored, "row", string(pair.Key), "error", err)
		}
		return nil, nil
	}
	return item, held.Add(attr.Footprint(item))
}
