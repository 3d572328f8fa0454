package schema

import (
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

// wideViews returns an index with all types in both parts of its key, in both formats.
func wideViews() (views []View) {
	s, b, n := attr.TypeString, attr.TypeBinary, attr.TypeNumber
	for _, salt := range []string{"", "salt"} {
		views = append(views, View{
			&Table{Salt: salt, Key: Key{[]Attribute{{"id", s}}, []Attribute{{"n", n}}}},
			&Index{ID: "ABCDEFGH", Key: Key{[]Attribute{{"pb", b}, {"pn", n}, {"ps", s}}, []Attribute{{"sn", n}, {"sb", b}, {"id", s}, {"n", n}}}},
		})
	}
	return views
}

func FuzzKeyOfEntry(f *testing.F) {
	for _, number := range []string{"0", "1", "-1", "1e-130", "-1e-130", "9.99e125", "-9.99e125"} {
		f.Add([]byte("\x00\x01\x00\xff/"), "a/\x00\x01é", number, uint16(30))
	}
	f.Fuzz(func(t *testing.T, binary []byte, text, number string, cut uint16) {
		n, err := attr.ParseNumber(number)
		s, b := attr.FromScalar(attr.TypeString, []byte(text)), attr.Binary(binary)
		for _, v := range wideViews() {
			item := attr.Map{"id": s, "n": n, "pb": b, "pn": n, "ps": s, "sn": n, "sb": b}
			if err != nil || s == nil || !v.Index.Has(item) {
				return
			}
			row, err := v.Table.RowOfItem(item)
			if err != nil {
				t.Fatal(err)
			}
			entry := v.Index.Entry(item, row)
			var key attr.Map
			allocs.Check(t, len(entry)+len(row), allocs.Default, func() { key = v.KeyOfEntry(entry, row) })
			if !attr.Equal(key, item) {
				t.Fatalf("the entry of %v has the key %v", item, key)
			}
			for length := int(cut) % 8; length < len(entry); length += 1 + len(entry)/200 {
				if key := v.KeyOfEntry(append(entry[:length:length], binary...), row); key != nil && !attr.Equal(key, item) {
					t.Fatalf("a damaged entry has the key %v", key)
				}
				if key := v.KeyOfEntry(entry, row[:length%len(row)]); key != nil {
					t.Fatalf("an entry of a damaged row has the key %v", key)
				}
			}
		}
	})
}
