package schema

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

type checkedRow struct {
	key, value []byte
	valid      bool
}

func checkedRows(t testing.TB) (*Table, map[string]checkedRow) {
	key := Key{Partition: []Attribute{{"id", attr.TypeString}}}
	table := &Table{Format: Format, Version: "1", Key: key}
	item := attr.Map{"id": attr.String("a")}
	row, err := table.RowOfItem(item)
	if err != nil {
		t.Fatal(err)
	}
	changed := func(change func(*Table)) []byte {
		next := table.Clone()
		change(next)
		return next.Encode()
	}
	entry := (&Index{ID: "LATERONE", Key: key}).Entry(item, row)
	lock, position := Task("ttl")
	return table, map[string]checkedRow{
		"item":         {row, attr.Encode(item), true},
		"entry":        {entry, row, true},
		"token":        {Token("t"), make([]byte, tokenBytes), true},
		"fence":        {Fence(12), []byte("2"), true},
		"placed fence": {FenceAt(12), []byte("2"), true},
		"lock":         {lock, []byte(`{}`), true},
		"position":     {position, []byte(`{}`), true},
		"schema":       {Row, changed(func(next *Table) { next.TTL = "until" }), true},

		"text among the items":  {[]byte("item-1"), []byte(`{"id":"item-1"}`), false},
		"text elsewhere":        {[]byte("order-2"), []byte(`{"id":"order-2"}`), false},
		"item of another key":   {row, attr.Encode(attr.Map{"id": attr.String("b")}), false},
		"item without its key":  {row, attr.Encode(attr.Map{}), false},
		"item that is too long": {row, attr.Encode(attr.Map{"id": item["id"], "v": attr.String(strings.Repeat("v", attr.MaxItemSize))}), false},
		"entry of another item": {entry, []byte("i0/"), false},
		"short token":           {Token("t"), []byte("x"), false},
		"like a fence":          {[]byte("fruit/"), nil, false},
		"like a task":           {[]byte("wine/red"), []byte(`{}`), false},
		"no schema":             {Row, []byte("{}"), false},
		"schema of other keys":  {Row, changed(func(next *Table) { next.Key.Partition[0].Type = attr.TypeNumber }), false},
		"schema with sort key":  {Row, changed(func(next *Table) { next.Key.Sort = []Attribute{{"day", attr.TypeString}} }), false},
		"schema with a salt":    {Row, changed(func(next *Table) { next.Format, next.Salt = TaggedFormat, "s" }), false},
		"marked schema":         {Row, changed(func(next *Table) { next.Deleting = true }), false},
	}
}

func TestCheckRow(t *testing.T) {
	table, rows := checkedRows(t)
	for name, r := range rows {
		if err := table.CheckRow(r.key, r.value); (err == nil) != r.valid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzCheckRow(f *testing.F) {
	table, rows := checkedRows(f)
	for _, r := range rows {
		f.Add(r.key, r.value)
	}
	limit := allocs.Limit{PerByte: 640, Fixed: allocs.Text.Fixed} // that of FuzzDecode, since a row may be a schema
	f.Fuzz(func(t *testing.T, key, value []byte) {
		allocs.Check(t, len(key)+len(value), limit, func() { _ = table.CheckRow(key, value) })
		if table.CheckRow(key, value) != nil || !Items.Contains(key) {
			return
		}
		if _, err := table.DecodeItem(key, value); err != nil {
			t.Errorf("a gateway would skip the valid row %q: %v", key, err)
		}
	})
}
