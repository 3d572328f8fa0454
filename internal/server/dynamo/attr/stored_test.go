package attr

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

func unhex(text string) []byte { return must(hex.DecodeString(strings.ReplaceAll(text, " ", ""))) }

// storedItems holds a stored format, which must never change.
var storedItems = map[string]string{
	`{}`:                                         "01 a0",
	`{"a":{"S":"é"}}`:                            "01 a1 6161 62c3a9",
	`{"a":{"B":"AP8="}}`:                         "01 a1 6161 4200ff",
	`{"a":{"B":""}}`:                             "01 a1 6161 40",
	`{"a":{"N":"0.0"}}`:                          "01 a1 6161 00",
	`{"a":{"N":"12"}}`:                           "01 a1 6161 0c",
	`{"a":{"N":"100"}}`:                          "01 a1 6161 c4 82 02 01",
	`{"a":{"N":"-1.50"}}`:                        "01 a1 6161 c4 82 20 2e",
	`{"a":{"N":"18446744073709551616"}}`:         "01 a1 6161 c2 49 010000000000000000",
	`{"a":{"SS":["b","aa"]}}`:                    "01 a1 6161 d90102 82 626161 6162",
	`{"a":{"NS":["11","2"]}}`:                    "01 a1 6161 d90102 82 02 0b",
	`{"a":{"BS":["/w==",""]}}`:                   "01 a1 6161 d90102 82 40 41ff",
	`{"aa":{"L":[]},"b":{"M":{}}}`:               "01 a2 6162 a0 626161 80",
	`{"a":{"M":{"b":{"NULL":true}}}}`:            "01 a1 6161 a1 6162 f6",
	`{"a":{"L":[{"BOOL":true},{"BOOL":false}]}}`: "01 a1 6161 82 f5 f4",
}

func TestStoredItems(t *testing.T) {
	for text, stored := range storedItems {
		item, raw := must(fromJSON(text)), unhex(stored)
		if got := Encode(item); !bytes.Equal(got, raw) {
			t.Errorf("%s is stored as %x, want %x", text, got, raw)
		}
		got, err := Decode(raw)
		clear(raw)
		if err != nil || !Equal(got, item) {
			t.Errorf("%s is read as %v: %v", text, got, err)
		}
	}
}

func TestLongestListIsRead(t *testing.T) {
	item := Map{"a": slices.Repeat(List{String("")}, MaxItemSize-4)}
	if got, err := Decode(Encode(item)); err != nil || !Equal(got, item) || item.Size() != MaxItemSize {
		t.Errorf("an item of %d bytes is not read back: %v", item.Size(), err)
	}
}

func TestNumbersFitAShard(t *testing.T) {
	for _, text := range []string{"0", "1.5", "-99e-130", "-9999e-130", "-" + strings.Repeat("9", 38) + "e-130"} {
		for _, v := range []Value{number(text), Set{TypeNumber, []string{number(text).key}}} {
			item := Map{"a": slices.Repeat(List{v}, (MaxItemSize-4)/(1+Size(v)))}
			if got, err := Decode(Encode(item)); err != nil || !Equal(got, item) || len(Encode(item)) > 1400<<10 {
				t.Errorf("a list of %s %s is stored in %d bytes (%v)", v.Type(), text, len(Encode(item)), err)
			}
		}
	}
}

func TestDecodeRefuses(t *testing.T) {
	const a = "01 a1 6161 "
	for what, stored := range map[string]string{
		"nothing": "", "another format": "02 a0", "no item": "01", "a list": "01 80", "trailing bytes": "01 a0 00", "invalid UTF-8": a + "61ff",
		"a float": a + "f93c00", "a float in a list": a + "81 f93c00", "an integer as a name": "01 a1 01 f6", "an unknown tag": a + "d90103 81 60",
		"a binary fraction": a + "c5 82 01 01", "an invalid number": a + "c4 82 01 6131", "a huge number": a + "c4 82 18ff 01", "an empty set": a + "d90102 80",
		"a mixed set": a + "d90102 82 6161 4162", "a set of nulls": a + "d90102 81 f6", "an unordered set": a + "d90102 82 6162 6161",
		"a repeated member": a + "d90102 82 6161 6161", "deep lists": a + strings.Repeat("81", 40) + "f6",
	} {
		if item, err := Decode(unhex(stored)); err == nil {
			t.Errorf("%s is read as %v", what, item)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for _, stored := range storedItems {
		f.Add(unhex(stored))
	}
	// Two bytes can be a map with one element, which takes 336 bytes in the library's form and again in ours.
	limit := allocs.Limit{PerByte: 400, Fixed: allocs.Default.Fixed}
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, limit, raw, func(raw []byte) { _, _ = Decode(raw) })
		if cost := DecodeCost(raw); cost < 0 || cost > len(raw)*(decodedValueBytes+decodedMapBytes+decodedSlotBytes*len(raw)) {
			t.Fatalf("%d bytes cost %d", len(raw), cost)
		}
		item, err := Decode(raw)
		if err != nil {
			return
		}
		stored := Encode(item)
		if again, err := Decode(stored); err != nil || !Equal(again, item) || !bytes.Equal(Encode(again), stored) {
			t.Fatalf("%v became %v: %v", item, again, err)
		}
	})
}
