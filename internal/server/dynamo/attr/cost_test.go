package attr

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// costlyItems have the shapes that take the most memory for their size.
func costlyItems() map[string]Map {
	repeated := func(v Value) Map { return Map{"a": slices.Repeat(List{v}, 40_000/(Size(v)+1))} }
	wide := func(n int) Map {
		m := Map{}
		for i := range n {
			m[strconv.FormatInt(int64(i), 36)] = String("a")
		}
		return m
	}
	items := map[string]Map{
		"string": {"a": String(strings.Repeat("\x01\"é", 10_000))}, "binary": {"a": Binary(strings.Repeat("b", 40_000))},
		"strings": repeated(String("")), "bools": repeated(Bool(false)), "nulls": repeated(Null{}), "lists": repeated(List{}),
		"sets": repeated(Set{TypeNumber, []string{number("-1e-130").key}}), "binary sets": repeated(Set{TypeBinary, []string{"a"}}),
	}
	for _, n := range []int{0, 1, 8, 9, 15, 29, 9000} {
		items[fmt.Sprint("maps of ", n)] = Map{"a": slices.Repeat(List{wide(n)}, 10_000/(n+1))}
	}
	for _, text := range []string{"0", "7", "-1.5", "1e125", "-1e-130", "0.001", "-" + strings.Repeat("9", 38) + "e-130"} {
		items[text] = repeated(number(text))
	}
	return items
}

func TestCostsCoverWhatConversionsTake(t *testing.T) {
	for name, item := range costlyItems() {
		raw, text := Encode(item), item.AppendJSON(nil)
		if size := item.JSONSize(); size < len(text) || size > len(text)*3/2 {
			t.Errorf("%s: JSONSize is %d for %d bytes", name, size, len(text))
		}
		if size := StoredSize(item); size < len(raw) {
			t.Errorf("%s: StoredSize is %d for %d bytes", name, size, len(raw))
		}
		if err := decoding.Unmarshal(raw[1:], new(any)); err != nil { // the first call fills the decoder's caches
			t.Fatal(err)
		}
		runtime.GC() // a pool keeps its buffers for one more collection
		before := heapBytes()
		var decoded any
		if err := decoding.Unmarshal(raw[1:], &decoded); err != nil {
			t.Fatal(err)
		}
		ours := fromCBOR(decoded)
		if used, cost := heapBytes()-before, DecodeCost(raw); cost < used*9/10 {
			t.Errorf("%s: DecodeCost is %d, and the heap grew by %d", name, cost, used)
		}
		runtime.KeepAlive([]any{decoded, ours, item, text})
	}
}
