package attr

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func wantRefusal(t *testing.T, what string, err error, words string) {
	t.Helper()
	if !apierr.Is(err, apierr.Validation) || !strings.Contains(err.Error(), words) {
		t.Errorf("%.100s: got %.300v, want a refusal with %q", what, err, words)
	}
}

func value(text string) Value {
	given := new(JSON)
	return must(must(given, json.Unmarshal([]byte(text), given)).Value())
}

func TestSizeAndDepth(t *testing.T) {
	for text, want := range map[string][2]int{
		`{"S":""}`: {0, 1}, `{"S":"a€"}`: {4, 1}, `{"B":"AAEC"}`: {3, 1}, `{"BOOL":false}`: {1, 1}, `{"NULL":true}`: {1, 1},
		`{"N":"0"}`: {1, 1}, `{"N":"001200"}`: {2, 1}, `{"N":"1.23"}`: {3, 1}, `{"N":"` + nines + `"}`: {20, 1},
		`{"SS":["a","bc"]}`: {3, 1}, `{"NS":["1","123"]}`: {5, 1}, `{"BS":["AAE="]}`: {2, 1},
		`{"L":[]}`: {3, 1}, `{"M":{}}`: {3, 1}, `{"L":[{"S":"ab"},{"L":[{"NULL":true}]}]}`: {12, 3}, `{"M":{"ab":{"S":"c"}}}`: {7, 2},
	} {
		if got := [2]int{Size(value(text)), Depth(value(text))}; got != want {
			t.Errorf("%s has the size and depth %v, want %v", text, got, want)
		}
	}
	if got := (Map{"size": String("M"), "n": Int(1)}).Size(); got != 8 {
		t.Errorf("the item has %d bytes, want 8", got)
	}
}

func TestEqual(t *testing.T) {
	distinct := func() []Value {
		return []Value{
			nil, String("1"), Binary("1"), Int(1), Int(2), Bool(true), Bool(false), Null{}, List{}, Map{}, List{Int(1), Int(2)}, List{Int(2), Int(1)},
			Map{"a": Null{}}, Map{"b": Null{}}, Map{"a": List{}}, Set{TypeString, []string{"1"}}, Set{TypeBinary, []string{"1"}}, Set{TypeString, []string{"2"}},
		}
	}
	for i, a := range distinct() {
		for j, b := range distinct() {
			if Equal(a, b) != (i == j) {
				t.Errorf("Equal(%#v, %#v) is %v", a, b, i != j)
			}
		}
	}
	if !Equal(value(`{"NS":["2","1.0"]}`), value(`{"NS":["1","20e-1"]}`)) {
		t.Error("the order or spelling of a set's members matters")
	}
}

func TestSetsBehaveAsBits(t *testing.T) {
	of := func(bits int) Value {
		set := Set{Of: TypeString}
		for i := range 4 {
			if bits>>i&1 == 1 {
				set.Members = append(set.Members, strconv.Itoa(i))
			}
		}
		if bits == 0 {
			return nil
		}
		return set
	}
	for x := 1; x < 16; x++ {
		for y := 1; y < 16; y++ {
			a, b := of(x).(Set), of(y).(Set)
			if !Equal(a.Union(b), of(x|y)) || !Equal(a.Without(b), of(x&^y)) || !Equal(a, of(x)) || !Equal(b, of(y)) {
				t.Errorf("%v and %v give %v and %v", a, b, a.Union(b), a.Without(b))
			}
		}
		if set := of(x).(Set); set.Has(String("0")) != (x&1 == 1) || set.Has(Binary("0")) || set.Has(Null{}) {
			t.Errorf("%v has the wrong members", set)
		}
	}
}

// TestStoredKeys holds a stored format, which must never change.
func TestStoredKeys(t *testing.T) {
	for v, want := range map[Value]string{
		String("a/é"): "612fc3a90001", Binary("\x00\xff\x00"): "00ffff00ff0001", Int(0): "02", Int(1): "03823100", Int(120): "0384313200",
		Int(-1): "017dceff", number("-0.015"): "017fcecaff", number("1e-130"): "03003100", number("9e125"): "03ff3900", number("-9e125"): "0100c6ff",
	} {
		if got := hex.EncodeToString(AppendKey(nil, v)); got != want {
			t.Errorf("%q has the key %s, want %s", v, got, want)
		}
	}
}

// FuzzKeyOrder compares keys of two components. Its texts are numbers if both are, and binaries otherwise.
func FuzzKeyOrder(f *testing.F) {
	f.Add("a", "\xff", "a\x00", "")
	f.Add("\x00", "1", "\x00\x01", "2")
	f.Add("-1", "\xff", "-1.5", "\x00")
	f.Add("1.0", "-10", "1", "-9")
	f.Add("0", "", "1e-130", "")
	f.Fuzz(func(t *testing.T, x1, x2, y1, y2 string) {
		var x, y []byte
		want := 0
		for _, texts := range [][2]string{{x1, y1}, {x2, y2}} {
			var a, b Value = Binary(texts[0]), Binary(texts[1])
			order := strings.Compare(texts[0], texts[1])
			allocs.Check(t, len(texts[0]), allocs.Default, func() { AppendKey(nil, a) })
			if bytes.HasPrefix(AppendKey(nil, a), AppendKeyPrefix(nil, b)) != strings.HasPrefix(texts[0], texts[1]) {
				t.Fatalf("the keys of %q differ from them in what they begin with", texts)
			}
			n, errN := ParseNumber(texts[0])
			if m, errM := ParseNumber(texts[1]); errN == nil && errM == nil {
				a, b, order = n, m, rat(n.String()).Cmp(rat(m.String()))
			}
			x, y, want = AppendKey(x, a), AppendKey(y, b), cmp.Or(want, order)
			if bytes.Compare(x, y) != want || (bytes.HasPrefix(x, y) || bytes.HasPrefix(y, x)) != (want == 0) {
				t.Fatalf("the keys %x and %x must compare as %d, and neither may begin with the other", x, y, want)
			}
		}
	})
}

func heapBytes() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func TestFootprintIsNearTheHeap(t *testing.T) {
	repeated := func(v Value) Value { return slices.Repeat(List{v}, MaxItemSize/2/(Size(v)+1)) }
	wide := func(n int) Map {
		m := Map{}
		for i := range n {
			m[strconv.FormatInt(int64(i), 36)] = String("a")
		}
		return m
	}
	for name, v := range map[string]Value{
		"string": String(strings.Repeat("a", MaxItemSize-1)), "strings": repeated(String("a")), "numbers": repeated(Int(-1)), "lists": repeated(List{}),
		"sets": repeated(Set{TypeString, []string{"a"}}), "empty maps": repeated(Map{}), "small maps": repeated(wide(1)),
		"maps of 9": repeated(wide(9)), "maps of 15": repeated(wide(15)), "wide map": wide(58000),
	} {
		raw := Encode(Map{"a": v})
		runtime.GC() // a pool keeps its buffers for one more collection
		before := heapBytes()
		item := must(Decode(raw))
		if used, estimate := heapBytes()-before, Footprint(item); estimate < used*3/4 {
			t.Errorf("%s: the estimate is %d bytes, and the heap grew by %d", name, estimate, used)
		} else {
			t.Logf("%s: %d bytes stored, %d estimated, %d on the heap", name, len(raw), estimate, used)
		}
		runtime.KeepAlive(raw)
		runtime.KeepAlive(v)
	}
}
