package store

import (
	"log/slog"
	"testing"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/kv"
)

func TestOnlyAnItemInItsOwnRowIsAnImage(t *testing.T) {
	s := &Store{Options: Options{Log: slog.New(slog.DiscardHandler)}}
	table, held := &Table{Schema: definition(), handle: new(handle)}, memory.NewHold(t.Context())
	key, item := attr.Map{"id": attr.String("a")}, attr.Map{"id": attr.String("a"), "v": attr.String("b")}
	row, err := table.Schema.RowOfItem(item)
	if err != nil {
		t.Fatal(err)
	}
	stored := attr.Encode(item)
	unordered := append(stored[:1:1], "\xa2\x62id\x61a\x61v\x61b"...) // Encode writes the shorter name first
	for name, c := range map[string]struct {
		value  []byte
		isItem bool
	}{
		"the item":                  {stored, true},
		"the item in another order": {unordered, true},
		"an item with another key":  {attr.Encode(attr.Map{"id": attr.String("other")}), false},
		"an item without a key":     {attr.Encode(attr.Map{"v": attr.String("b")}), false},
		"text":                      {[]byte("text"), false},
	} {
		change := kv.Event{Prev: &kv.KV{Key: row, Value: stored}, KV: kv.KV{Key: row, Value: c.value}}
		before, after, err := s.Images(table, &held, change)
		if err != nil || (after.Item != nil) != c.isItem || before.Equal(after) != c.isItem {
			t.Errorf("%s: the image is %v, and equals the earlier one: %t (%v)", name, after.Item, before.Equal(after), err)
		} else if c.isItem && !attr.Equal(after.Key, key) {
			t.Errorf("%s: the key is %v", name, after.Key)
		}
	}
}
