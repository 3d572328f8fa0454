package store

import (
	"cmp"
	"context"

	"github.com/tagma-db/tagma/client"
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
	if err := r.Table.checkNotDeleted(ctx, r.Row, s.maxAge(consistent)); err != nil {
		return nil, err
	}
	reply := memory.NewHold(ctx)
	defer reply.Release()
	leave, err := awaitRoom(ctx, &reply, r.Table.sizes.expected)
	if err != nil {
		return nil, err
	}
	pair, _, err := r.Table.rows.GetStale(ctx, r.Row, s.maxAge(consistent))
	leave()
	if err != nil {
		return nil, err
	}
	r.Table.sizes.note(pair)
	if err := reply.Set(len(pair.Value)); err != nil {
		return nil, err
	}
	return decode(new(memory.NewHold(ctx)), pair)
}

// Row is an item as it is stored, or that there is none. It is valid until the yield that got it returns.
type Row struct {
	pair kv.KV
	held *memory.Hold
}

// Check returns the item without decoding it. It reports false if there is none, or if it needs Decode.
func (r Row) Check() (attr.Checked, bool) { return attr.Check(r.pair.Value) }

// Decode returns the item, or nil if there is none.
func (r Row) Decode() (attr.Map, error) { return decode(r.held, r.pair) }

// GetEach reads rows together, and yields them in order until yield returns false.
// It leaves out those that lack a quorum or memory, and fails for that only if it has yielded none.
func (s *Store) GetEach(ctx context.Context, refs []Ref, consistent bool, yield func(i int, row Row) (more bool, err error)) error {
	held := memory.NewHold(ctx)
	defer held.Release()
	var postponed error
	yielded := false
	take := func(i int, r fetched) (bool, error) {
		if r.err != nil {
			return false, r.err
		}
		held.Release()
		return yield(i, Row{r.pair, &held})
	}
	_, err := fetchEach(ctx, refs, s.maxAge(consistent), func(i int, r fetched) (bool, error) {
		more, err := take(i, r)
		if IsUnavailable(err) || apierr.LacksMemory(err) {
			postponed = cmp.Or(postponed, err)
			return true, nil
		}
		yielded = true
		return more, err
	})
	if err != nil || yielded {
		return err
	}
	return postponed
}

// IsUnavailable reports whether a read has failed in a way that says nothing about other rows, and may pass.
func IsUnavailable(err error) bool {
	return err != nil && (client.Unknown(err) || Explain(err).Code == apierr.Throttling)
}

func sizeOf(pairs []kv.KV) (bytes int) {
	for _, pair := range pairs {
		bytes += len(pair.Key) + len(pair.Value)
	}
	return bytes
}

// decode returns the item of a row, or nil for the zero KV. It first adds the memory for that to held. About half of it
// is free again afterwards, and covers the copy that an update or a projection makes.
func decode(held *memory.Hold, pair kv.KV) (attr.Map, error) {
	if pair.Key == nil {
		return nil, nil
	}
	if err := held.Add(attr.DecodeCost(pair.Value)); err != nil {
		return nil, err
	}
	item, err := attr.Decode(pair.Value)
	if err != nil {
		return nil, apierr.New(apierr.Internal, "Row %q is not an item, because %v. Only gateways may write to this table.", pair.Key, err)
	}
	return item, nil
}
