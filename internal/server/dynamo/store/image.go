package store

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// Image is an item before or after a change. It is the zero value if there was none.
type Image struct {
	Item attr.Item
	Key  attr.Map

	stored []byte
}

// Equal reports whether both are the same item, or both none. Gateways store equal items as equal bytes, so
// it may only miss that a row which was written with --raw has the same item in another form of CBOR.
func (i Image) Equal(other Image) bool { return bytes.Equal(i.stored, other.stored) }

// Images returns an item before and after a change, and adds their memory to held. A row that is no item counts as none.
func (s *Store) Images(t *Table, held *memory.Hold, e kv.Event) (before, after Image, err error) {
	r := imageReader{store: s, table: t, held: held}
	if e.Prev != nil {
		if before, err = r.read(*e.Prev); err != nil {
			return before, after, err
		}
	}
	if !e.Deleted {
		after, err = r.read(e.KV)
	}
	return before, after, err
}

type imageReader struct {
	store *Store
	table *Table
	held  *memory.Hold
}

// read decodes only a row that no gateway has written.
func (r imageReader) read(pair kv.KV) (Image, error) {
	view := schema.View{Table: r.table.Schema}
	if checked, ok := attr.Check(pair.Value); ok {
		// The key is copied before it is checked, and may be nearly all of the item.
		if err := r.held.Add(checked.Size()); err != nil {
			return Image{}, err
		}
		if key := (attr.Map{}); view.ReadKey(key, checked, pair.Key) {
			return Image{Item: checked, Key: key, stored: pair.Value}, nil
		}
	}
	item, err := r.store.decodeOrSkip(r.table, r.held, pair)
	if item == nil {
		return Image{}, err
	}
	if err := r.held.Add(len(pair.Value)); err != nil {
		return Image{}, err
	}
	return Image{Item: item, Key: view.KeyOf(item), stored: attr.Encode(item)}, nil
}
