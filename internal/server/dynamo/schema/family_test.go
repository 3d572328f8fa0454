package schema

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

// salted returns a table with a local index. Without a salt it has format 1.
func salted(salt string) *Table {
	key := Key{Partition: []Attribute{{"p", attr.TypeString}}, Sort: []Attribute{{"s", attr.TypeNumber}}}
	t := &Table{Format: Format, Version: "v", Key: key, Salt: salt, Indexes: []Index{{Name: "local", ID: "LOCALONE", Key: key, State: Active}}}
	if salt != "" {
		t.Format = TaggedFormat
	}
	return t
}

// rowsOf returns the keys of an item's row and its entry.
func rowsOf(t *Table, item attr.Map) (row, entry []byte) {
	row = must(t.RowOfItem(item))
	return row, t.Indexes[0].Entry(item, row)
}

func TestStoredKeysOfTaggedFormat(t *testing.T) {
	row, entry := rowsOf(salted("SALT"), item())
	ofItem, ofEntry := sha256.Sum256([]byte("SALTa/b")), sha256.Sum256([]byte("LOCALONEa/b"))
	if want := fmt.Sprintf("i:%xYS9i/\x03\x821\x00", ofItem[:8]); string(row) != want {
		t.Errorf("the item's row is %q, want %q", row, want)
	}
	if want := fmt.Sprintf("xLOCALONE:%xYS9i/\x03\x821\x00%s", ofEntry[:8], sha256.Sum256(row)); string(entry) != want {
		t.Errorf("the entry is %q, want %q", entry, want)
	}
	if got := string(FenceAt(1 << 63)); got != "f:8000000000000000/" {
		t.Errorf("the fence is %q", got)
	}
}

func TestOnlyTaggedFormatHasASalt(t *testing.T) {
	for _, table := range []*Table{salted(""), salted("SALT")} {
		if _, err := Decode(table.Encode()); err != nil {
			t.Error(err)
		}
		table.Format = Format + TaggedFormat - table.Format
		if _, err := Decode(table.Encode()); err == nil {
			t.Errorf("format %d may have the salt %q", table.Format, table.Salt)
		}
	}
}

func TestSegmentsOfTaggedFormatAreIntervalsOfShards(t *testing.T) {
	const roots = 8
	table, placement := salted("SALT"), shard.Table{Roots: roots, Separator: Separator, RouteDepth: 1, Ordered: true}
	for i := range 200 {
		row, entry := rowsOf(table, attr.Map{"p": attr.String(fmt.Sprint(i)), "s": attr.Int(1)})
		for view, key := range map[View][]byte{{Table: table}: row, {table, &table.Indexes[0]}: entry} {
			checkSegments(t, view, key, int64(1+i*5000))
			root := placement.Locate(key).Root
			segment := view.Segment(int64(root), roots)
			span, ok := placement.SpanOf(segment.Key, segment.End)
			if first, last := placement.Bounds(shard.Place{Root: root}); !segment.Contains(key) || !ok || span.First != first || span.Last != last {
				t.Fatalf("%q is in root %d, whose segment is %q", key, root, segment)
			}
		}
	}
}

func TestConvertGivesTheRowsThatTheTableWouldStore(t *testing.T) {
	tables := []*Table{salted(""), salted("ONE"), salted("TWO")}
	_, position := Task("index")
	for _, from := range tables {
		for _, to := range tables {
			row, entry := rowsOf(from, item())
			wantRow, wantEntry := rowsOf(to, item())
			for _, c := range [][4][]byte{
				{row, attr.Encode(item()), wantRow, attr.Encode(item())},
				{entry, row, wantEntry, wantRow},
				{Row, from.Encode(), Row, to.Encode()},
				{position, []byte(`{"next":"aTE="}`), position, []byte("{}")},
			} {
				key, value := to.Convert(c[0], c[1])
				if err := to.CheckRow(key, value); err != nil || !bytes.Equal(key, c[2]) || !bytes.Equal(value, c[3]) {
					t.Errorf("from salt %q to %q, %q becomes %q with %q (%v)", from.Salt, to.Salt, c[0], key, value, err)
				}
			}
		}
	}
	other, rows := checkedRows(t)
	for name, r := range rows {
		if err := other.CheckRow(other.Convert(r.key, r.value)); (err == nil) != (r.valid || name == "schema with a salt") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzConvert(f *testing.F) {
	_, rows := checkedRows(f)
	for _, r := range rows {
		f.Add(r.key, r.value)
	}
	table, limit := salted("SALT"), allocs.Limit{PerByte: 2 * 640, Fixed: allocs.Text.Fixed} // it decodes and encodes a schema
	f.Fuzz(func(t *testing.T, key, value []byte) {
		allocs.Check(t, len(key)+len(value), limit, func() { _, _ = table.Convert(key, value) })
		key, value = table.Convert(key, value)
		if againKey, againValue := table.Convert(key, value); !bytes.Equal(againKey, key) || !bytes.Equal(againValue, value) {
			t.Errorf("%q with %q is converted again to %q with %q", key, value, againKey, againValue)
		}
	})
}
