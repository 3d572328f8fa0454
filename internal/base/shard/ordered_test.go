package shard_test

import (
	"bytes"
	"cmp"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func orderedTable(roots int) shard.Table {
	return shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: roots, Separator: "/", RouteDepth: 1, Ordered: true}
}

func comparePoints(a, b shard.Point) int {
	return cmp.Or(cmp.Compare(a.Root, b.Root), cmp.Compare(a.Bits, b.Bits))
}

// The places of stored keys depend on these.
func TestPointsOfAnOrderedTable(t *testing.T) {
	table, hashed := orderedTable(4), orderedTable(4)
	hashed.Ordered = false
	for key, want := range map[string]shard.Point{
		"i:0000000000000000/":         {},
		"i:4000000000000000ann/:":     {Root: 1},
		"xABCDEFGH:c000000000000001/": {Root: 3, Bits: 4},
		"i:7z":                        {Root: 1, Bits: math.MaxUint64 - 3},
		"i:8":                         {Root: 1, Bits: math.MaxUint64 - 3},
		"i:":                          {},
		"i:g":                         {Root: 3, Bits: math.MaxUint64 - 3},
		"m/":                          hashed.Locate([]byte("m/")),
		"w/i:4000000000000000":        hashed.Locate([]byte("w/")),
	} {
		if got := table.Locate([]byte(key)); got != want {
			t.Errorf("%q is at %+v, want %+v", key, got, want)
		}
	}
}

// taggedKey returns a key whose number is whole, cut short, or has bytes that are no digits.
func taggedKey(random *rand.Rand) []byte {
	const others = "\x00./09:;`afg\xff"
	numbers := []uint64{0, math.MaxUint64, random.Uint64(), random.Uint64() << 56, random.Uint64() >> 56}
	key := shard.AppendNumber([]byte("i:"), numbers[random.IntN(len(numbers))])
	key = key[:min(len(key), 2+random.IntN(24))]
	for range random.IntN(4) {
		key = append(key, others[random.IntN(len(others))])
	}
	return key
}

func TestKeyOrderIsShardOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for roots := 1; roots <= shard.MaxRoots; roots++ {
		table, keys := orderedTable(roots), make([][]byte, 200)
		if roots%2 == 0 {
			table.Separator, table.RouteDepth = "", 0
		}
		for i := range keys {
			keys[i] = taggedKey(random)
		}
		slices.SortFunc(keys, bytes.Compare)
		for i := range len(keys) - 1 {
			checkOrder(t, &table, keys[random.IntN(i+1)], keys[i], keys[i+1])
		}
	}
}

// checkOrder takes three keys in ascending order.
func checkOrder(t *testing.T, table *shard.Table, first, key, end []byte) {
	point := table.Locate(key)
	if comparePoints(point, table.Locate(end)) > 0 || point.Root >= table.Roots {
		t.Fatalf("with %d roots, %q is at %+v, and %q at %+v", table.Roots, key, point, end, table.Locate(end))
	}
	if bytes.Equal(key, end) {
		return
	}
	span, ok := table.SpanOf(first, end)
	if !ok || comparePoints(table.PointAt(span.First), point) > 0 || comparePoints(point, table.PointAt(span.Last)) > 0 {
		t.Fatalf("the span from %q to %q is %+v (%t), and lacks %q", first, end, span, ok, key)
	}
}

func FuzzKeyOrderIsShardOrder(f *testing.F) {
	f.Add(uint8(2), "7", "7fffffffffffffff/", "8000000000000000")
	f.Fuzz(func(t *testing.T, roots uint8, a, b, c string) {
		table, keys := orderedTable(int(roots)+1), [][]byte{[]byte("i:" + a), []byte("i:" + b), []byte("i:" + c)}
		slices.SortFunc(keys, bytes.Compare)
		allocs.Check(t, len(keys[0])+len(keys[2]), allocs.Text, func() { _, _ = table.SpanOf(keys[0], keys[2]) })
		checkOrder(t, &table, keys[0], keys[1], keys[2])
	})
}

func TestBoundsDivideTheNumbers(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for roots := 1; roots <= shard.MaxRoots; roots++ {
		table := orderedTable(roots)
		for p := (shard.Place{Root: random.IntN(roots)}); p.Depth < 50; p = p.Child(random.IntN(2)) {
			first, last := table.Bounds(p)
			inside := p.Covers(table.PointAt(first)) && p.Covers(table.PointAt(last))
			outside := first > 0 && p.Covers(table.PointAt(first-1)) || last < math.MaxUint64 && p.Covers(table.PointAt(last+1))
			if !inside || outside {
				t.Fatalf("with %d roots, %s has the numbers %x to %x", roots, p, first, last)
			}
		}
	}
}

func TestOnlyARangeWithinATagHasASpan(t *testing.T) {
	table := orderedTable(2)
	for _, keys := range [][2]string{{"i", "j"}, {"i:", "j"}, {"i:", "i;0"}, {"i:", "\x00"}, {"i:1", ""}, {"i:1", "i:1"}, {"m/i:", "m/i;"}} {
		if span, ok := table.SpanOf([]byte(keys[0]), []byte(keys[1])); ok {
			t.Errorf("%q has the span %+v", keys, span)
		}
	}
	if span, _ := table.SpanOf([]byte("i:"), []byte("i:8000000000000000")); span.First != 0 || table.PointAt(span.Last).Root != 0 {
		t.Errorf("the first half of the keys has the span %+v", span)
	}
	if span, _ := table.SpanOf([]byte("i:"), []byte("i;")); span.First != 0 || span.Last != math.MaxUint64 {
		t.Errorf("the whole tag has the span %+v", span)
	}
	table.Ordered = false
	if _, ok := table.SpanOf([]byte("i:"), []byte("i;")); ok {
		t.Error("a table that is not ordered has a span")
	}
}

func TestHeadersKeepTheOrder(t *testing.T) {
	parent := shard.Header{Table: orderedTable(2)}
	child := parent.Half(1)
	child.Extra = []byte("a later field")
	if got, ok := shard.Decode(child.Encode()); !ok || !got.Ordered || !reflect.DeepEqual(got, child) {
		t.Errorf("%+v decodes as %+v", child, got)
	}
	if !bytes.HasSuffix(parent.Encode(), []byte("\x00\x01ordered")) {
		t.Errorf("the stored header is %q", parent.Encode())
	}
	parent.Separator = "a"
	if got, ok := shard.Decode(parent.Encode()); parent.Valid() || !ok || got.Ordered || len(got.Extra) == 0 {
		t.Errorf("a separator that is a digit gives %+v (%t)", got, ok)
	}
}
