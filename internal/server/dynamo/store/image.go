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
	if e.Prev != nil {
		if before, err = s.image(t, held, *e.Prev); err != nil {
			return before, after, err
		}
	}
	if !e.Deleted {
		after, err = s.image(t, held, e.KV)
	}
	return before, after, err
}

// image decodes only a row that no gateway has written.
func (s *Store) image(t *Table, held *memory.Hold, pair kv.KV) (Image, error) {
	view := schema.View{Table: t.Schema}
	if checked, ok := attr.Check(pair.Value); ok {
		if key := (attr.Map{}); view.ReadKey(key, checked, pair.Key) {
			return Image{Item: checked, Key: key, stored: pair.Value}, held.Add(key.Size())
		}
	}
	item, err := s.decodeOrSkip(t, held, pair)
	if item == nil {
		return Image{}, err
	}
	return Image{Item: item, Key: view.KeyOf(item), stored: attr.Encode(item)}, held.Add(len(pair.Value))
}
