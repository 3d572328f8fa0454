package schema

import (
	"encoding/hex"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/kv"
)

// item returns one that is in both indexes of the example.
func item() attr.Map {
	return attr.Map{"p": attr.String("a/b"), "s": attr.Int(1), "g": attr.String("gg"), "n": attr.Int(-1), "b": attr.Binary("\x00/"), "i": attr.Null{}, "x": attr.Null{}}
}

// with returns the item with another value of an attribute, or without it.
func with(name string, v attr.Value) attr.Map {
	m := item()
	m[name] = v
	maps.DeleteFunc(m, func(_ string, v attr.Value) bool { return v == nil })
	return m
}

// TestStoredRows holds a stored format, which must never change.
func TestStoredRows(t *testing.T) {
	table := example()
	row := must(table.RowOfItem(item()))
	sum := string(must(hex.DecodeString("5bb73ccb62cb8366e8f1ed42f8f55570fb49ecb764d969ef9c714ddfa865dae3")))
	alone := func(v attr.Value) []byte {
		return must((&Table{Key: Key{Partition: []Attribute{{"p", v.Type()}}}}).RowOfKey(attr.Map{"p": v}))
	}
	lock, position := Task("ttl")
	for want, got := range map[string][]byte{
		"ic14cddYS9i/\x03\x821\x00":                   row,
		"i970068A4IxAA/":                              alone(must(attr.ParseNumber("10e-1"))),
		"i9eca20___-/":                                alone(attr.Binary("\xff\xff\xfe")),
		"xaaaaaaaac14cddYS9i/\x00\xff/\x00\x01" + sum: table.Indexes[0].Entry(item(), row),
		"xbbbbbbbb356f88AAJnZwF9zv8/\x00\xff/\x00\x01\x03\x821\x00" + sum: table.Indexes[1].Entry(item(), row),
		"tca978112ca1bbdcafac231b39a23dc4d/":                              Token("a"),
		"m/":                                                              Row,
		"f12/":                                                            Fence(12),
		"wttl/lock":                                                       lock,
		"wttl/position":                                                   position,
	} {
		if string(got) != want {
			t.Errorf("got the key %q, want %q", got, want)
		}
	}
}

func TestKeysAreRefused(t *testing.T) {
	table := example()
	for want, given := range map[string]attr.Map{
		"Missing the key s":           with("s", nil),
		"key p expected: S actual: B": with("p", attr.Binary("a")),
		"empty string value. Key: p":  with("p", attr.String("")),
		"Size of hashkey":             with("p", attr.String(strings.Repeat("a", maxPartitionKey+1))),
	} {
		_, err := table.RowOfItem(given)
		wantRefusal(t, err, want)
	}
	for _, key := range []attr.Map{item(), {"p": attr.String("a")}, {"p": attr.String("a"), "x": attr.Int(1)}, {"p": attr.Int(1), "s": attr.Int(1)}} {
		_, err := table.RowOfKey(key)
		wantRefusal(t, err, "does not match the schema")
	}
}

func TestIndexKeysAreRefused(t *testing.T) {
	for want, given := range map[string]attr.Map{
		"Index Key n Expected: N Actual: NULL IndexName: global": with("n", attr.Null{}),
		"empty binary value. Key: b IndexName: local":            with("b", attr.Binary("")),
		"2048 bytes IndexName: global":                           with("g", attr.String(strings.Repeat("a", maxPartitionKey-1))),
		"1024 bytes IndexName: global":                           with("b", attr.Binary(strings.Repeat("a", maxSortKey))),
	} {
		table := example()
		wantRefusal(t, table.CheckIndexKeys(item(), given), want)
		if err := table.CheckIndexKeys(given, given); err != nil || table.Indexes[1].Has(given) {
			t.Errorf("an item that is older than the index must pass, and have no entry: %v", err)
		}
		table.Indexes[0].State, table.Indexes[1].State = Deleting, Deleting
		if err := table.CheckIndexKeys(nil, given); err != nil {
			t.Errorf("an index that is being deleted refuses: %v", err)
		}
	}
	if err := example().CheckIndexKeys(nil, with("b", nil)); err != nil {
		t.Errorf("an item need not be in an index: %v", err)
	}
}

func TestLongestKeyIsUnder5KiB(t *testing.T) {
	number := must(attr.ParseNumber(strings.Repeat("1", 38))) // twice as long in a key as its size
	for numbers := range 4 {
		x, longest := &Index{ID: "aaaaaaaa"}, attr.Map{}
		part := func(prefix string, size int) (attributes []Attribute) {
			for i := range 4 {
				var v attr.Value = attr.Binary("\x00")
				if i < numbers {
					v = number
				} else if i == 3 {
					v = attr.Binary(make([]byte, size))
				}
				name := fmt.Sprint(prefix, i)
				longest[name], size, attributes = v, size-attr.Size(v), append(attributes, Attribute{name, v.Type()})
			}
			return attributes
		}
		x.Key = Key{part("p", maxPartitionKey), part("s", maxSortKey)}
		if length := len(x.Entry(longest, nil)); length < 4<<10 || length >= 5<<10 {
			t.Errorf("with %d numbers, the longest key has %d bytes", numbers, length)
		}
	}
}

func TestEntryChanges(t *testing.T) {
	moved, absent := with("g", attr.String("h")), with("g", nil)
	for i, x := range []struct {
		state         State
		old, item     attr.Map
		deletes, puts bool
	}{
		{Active, nil, item(), false, true},
		{Active, item(), nil, true, false},
		{Active, item(), with("i", attr.Int(1)), false, false},
		{Active, item(), moved, true, true},
		{Active, item(), absent, true, false},
		{Active, with("g", attr.Null{}), item(), false, true},
		{Creating, item(), item(), false, true},
		{Creating, item(), moved, true, true},
		{Creating, absent, absent, false, false},
		{Deleting, item(), moved, false, false},
	} {
		table, row := example(), []byte("row")
		table.Indexes = table.Indexes[1:]
		index := &table.Indexes[0]
		index.State = x.state
		var want []kv.Op
		if x.deletes {
			want = append(want, kv.DeleteRange{Interval: kv.Key(index.Entry(x.old, row))})
		}
		if x.puts {
			want = append(want, kv.Put{Key: index.Entry(x.item, row), Value: row})
		}
		if got := table.EntryChanges(row, x.old, x.item); !reflect.DeepEqual(got, want) {
			t.Errorf("case %d: got %v, want %v", i, got, want)
		}
	}
}
