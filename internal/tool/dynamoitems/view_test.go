package dynamoitems

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
)

// The input is taken both as a user's key and as a stored row. Whatever is shown as a key must select that row again.
func FuzzShownKeySelectsItsRow(f *testing.F) {
	table := &schema.Table{Salt: "salt", Key: schema.Key{
		Partition: []schema.Attribute{{Name: "id", Type: attr.TypeString}}, Sort: []schema.Attribute{{Name: "n", Type: attr.TypeNumber}}}}
	for _, seed := range []string{`{"id":{"S":"a/\u0000"},"n":{"N":"-1.50"}}`, `{"id":{"S":"a"}}`, `{"id":null}`, "{", "ann", "i:0123456789abcdefYQ/\x01"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		allocs.Decoder(t, allocs.Limit{PerByte: 1024, Fixed: 1 << 20}, text, func(text string) {
			_, _ = Select(table, text, false) // only its memory counts here
			table.NameOfRow([]byte(text))
		})
		row := []byte(text)
		if s, err := Select(table, text, false); err == nil && len(s.Rows.End) == 0 {
			if row = s.Rows.Key; table.NameOfRow(row) == nil {
				t.Fatalf("the row %q of key %q has no name", row, text)
			}
		}
		shown := (&Selection{Table: table}).Show(kv.KV{Key: row}).Key
		if bytes.Equal(shown, row) {
			return
		}
		if s, err := Select(table, string(shown), false); err != nil || !bytes.Equal(s.Rows.Key, row) {
			t.Errorf("row %q is shown as %s, which selects %+v (%v)", row, shown, s, err)
		}
	})
}

func TestPrefixSelectsOnlyByTheStartOfAPartitionKey(t *testing.T) {
	row, err := table.RowOfKey(attr.Map{"id": attr.String("pen")})
	if err != nil {
		t.Fatal(err)
	}
	for prefix, want := range map[string]bool{"": true, "pe": true, "pen": true, "en": false, "pens": false} {
		if s, err := Select(table, prefix, true); err != nil || s.Has(row) != want {
			t.Errorf("prefix %q: want %t (%v)", prefix, want, err)
		}
	}
}
