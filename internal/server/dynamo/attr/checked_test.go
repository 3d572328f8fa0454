package attr

import (
	"bytes"
	"encoding/json/jsontext"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

// inOrder sorts the members of JSON objects, which Map.AppendJSON writes in random order. It changes nothing else.
func inOrder(t *testing.T, text jsontext.Value) []byte {
	t.Helper()
	length := len(text)
	err := text.Format(jsontext.ReorderRawObjects(true), jsontext.PreserveRawStrings(true))
	if err != nil || len(text) != length {
		t.Fatalf("%.300s is not compact JSON: %v", text, err)
	}
	return text
}

// compareWithDecode requires that Check keeps its promises for any bytes.
func compareWithDecode(t *testing.T, raw []byte) {
	t.Helper()
	checked, ok := Check(raw)
	item, err := Decode(raw)
	if !ok {
		if err == nil && Depth(item) <= MaxDepth+1 && bytes.Equal(Encode(item), raw) {
			t.Fatalf("Check refuses %.300x, which Encode writes", raw)
		}
		return
	}
	if err != nil {
		t.Fatalf("Check accepts %.300x, but Decode says: %v", raw, err)
	}
	if got, want := inOrder(t, checked.AppendJSON(nil)), inOrder(t, item.AppendJSON(nil)); !bytes.Equal(got, want) {
		t.Fatalf("%.300x becomes %.300s, want %.300s", raw, got, want)
	}
	if checked.Size() != item.Size() || checked.JSONSize() != item.JSONSize() {
		t.Fatalf("%.300x has the sizes %d and %d, want %d and %d",
			raw, checked.Size(), checked.JSONSize(), item.Size(), item.JSONSize())
	}
	for _, name := range []string{"", "a", "b", "aa", "last"} {
		want := item[name]
		if _, isKey := Scalar(want); !isKey {
			want = nil
		}
		if got := checked.Key(name); got != want {
			t.Fatalf("%.300x has the key %q = %v, want %v", raw, name, got, want)
		}
	}
}

// unusualValues are stored in forms that Encode does not write. Decode reads some of them.
var unusualValues = []string{
	"1864", "1800", "c240", "c340", "c2420001", "c26131",
	"c250" + strings.Repeat("ff", 16), "c251" + strings.Repeat("01", 17),
	"c4820000", "c482 1880 00", "c482 3881 01", "c482 3882 01", "c482 187d 01", "c482 187e 01",
	"c482 1b ffffffffffffffff 01", "c482 3b ffffffffffffffff 01", "c482 00 c482 00 01", "c482 c24101 01",
	"7801 61", "7f 6161 ff", "9f f6 ff", "bf ff",
	"a2 6161 01 6161 02", "a2 6162 01 6161 02", "a1 4161 01", "a1 61ff 01",
	"f7", "f814", "f90014", "fa00000016", "d9d9f7 01", "c100",
	"d90102 82 01 c4820001", "d90102 82 01 6161", "d90102 81 d90102 81 01", "d90102 81 80",
	"7b ffffffffffffffff", "9b ffffffffffffffff", "bb 7fffffffffffffff", "d90102 9b ffffffffffffffff 01",
	strings.Repeat("81", MaxDepth) + "f6", strings.Repeat("81", 40) + "f6",
}

func checkedSeeds() (rows [][]byte) {
	for _, stored := range storedItems {
		rows = append(rows, unhex(stored))
	}
	for _, stored := range unusualValues {
		rows = append(rows, unhex("01 a1 6161"+stored))
	}
	values := slices.Clone(canonicalValues)
	for _, n := range []string{
		"18446744073709551615", "-18446744073709551615", "-18446744073709551616", "-18446744073709551617",
		nines, "-" + nines + "e-167", nines + "e88", "1e-130",
	} {
		values = append(values, `{"N":"`+n+`"}`)
	}
	values = append(values, `{"NS":["-1e30","-1.5","0","0.25","`+nines+`"]}`, nested(MaxDepth, `{"NS":["1.5"]}`))
	for _, text := range values {
		rows = append(rows, Encode(Map{"a": value(text), "last": Int(7)}))
	}
	return append(rows, nil, []byte("text"), unhex("01 80"), unhex("01 a0 00"))
}

func TestCheckAgreesWithDecodeOnCorruptRows(t *testing.T) {
	for _, raw := range checkedSeeds() {
		for at := range raw {
			compareWithDecode(t, raw[:at])
			for bit := range 8 {
				changed := slices.Clone(raw)
				changed[at] ^= 1 << bit
				compareWithDecode(t, changed)
			}
		}
	}
}

func TestCheckAgreesWithDecodeOnLargeItems(t *testing.T) {
	for _, item := range costlyItems() {
		compareWithDecode(t, Encode(item))
	}
	tooLong := append(unhex("01 a1 6161 9a 00064001"), bytes.Repeat([]byte{0xf6}, MaxItemSize+1)...)
	compareWithDecode(t, tooLong)
}

func FuzzCheck(f *testing.F) {
	for _, raw := range checkedSeeds() {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(raw []byte) { _, _ = Check(raw) })
		compareWithDecode(t, raw)
	})
}
