package changes

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

// allKeys has every key of up to three of the bytes at which bounds are easily wrong.
var allKeys = func() (keys [][]byte) {
	for shorter := [][]byte{nil}; len(shorter[0]) < 3; {
		var longer [][]byte
		for _, key := range shorter {
			for _, b := range []byte{0, 1, 0xff} {
				longer = append(longer, append(slices.Clone(key), b))
			}
		}
		keys, shorter = append(keys, longer...), longer
	}
	return keys
}()

func randomSpans(random *rand.Rand) []Span {
	key := func() []byte { return allKeys[random.IntN(len(allKeys))] }
	spans := make([]Span, random.IntN(8))
	for i := range spans {
		spans[i] = SpanOf(key(), [][]byte{nil, nil, key(), key()}[random.IntN(4)])
	}
	return spans
}

func anyHas(spans []Span, key []byte) bool {
	return slices.ContainsFunc(spans, func(s Span) bool {
		return bytes.Compare(s.Lo, key) <= 0 && (s.Hi == nil || bytes.Compare(key, s.Hi) < 0)
	})
}

func TestSpansAgreeWithTheirKeys(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 3000 {
		rawA, rawB := randomSpans(random), randomSpans(random)
		a, b := Merge(slices.Clone(rawA)), Merge(slices.Clone(rawB))
		count, boundBytes := 1+random.IntN(3), 1+random.IntN(4)
		both, wide := Intersect(a, b), Widen(a, count, boundBytes)
		if !IsMerged(a) || !IsMerged(both) || !IsMerged(wide) || len(wide) > count {
			t.Fatalf("of %x and %x: merged %x, common %x, widened to %d: %x", rawA, rawB, a, both, count, wide)
		}
		for _, key := range allKeys {
			inA, inB := anyHas(rawA, key), anyHas(rawB, key)
			if Contain(a, key) != inA || Contain(both, key) != (inA && inB) || (inA && !Contain(wide, key)) {
				t.Fatalf("key %x of %x and %x: merged %x, common %x, widened %x", key, rawA, rawB, a, both, wide)
			}
		}
		for _, s := range wide {
			if max(len(s.Lo), len(s.Hi)) > boundBytes {
				t.Fatalf("%x has a bound of over %d bytes", wide, boundBytes)
			}
		}
		for _, s := range b {
			whole := Intersect(a, []Span{s})
			covered := len(whole) == 1 && bytes.Equal(whole[0].Lo, s.Lo) && bytes.Equal(whole[0].Hi, s.Hi)
			if again := SpanOf(s.Interval()); Cover(a, s) != covered || !bytes.Equal(again.Lo, s.Lo) || !bytes.Equal(again.Hi, s.Hi) {
				t.Fatalf("%x: covered by %x is %v, and its interval is the span %x", s, a, Cover(a, s), again)
			}
		}
	}
}

func TestWidenJoinsNeighboursFirst(t *testing.T) {
	var spans []Span
	for _, key := range []string{"/jobs/1", "/jobs/2", "/users/1"} {
		spans = append(spans, SpanOf([]byte(key), nil))
	}
	wide := Widen(spans, 2, 100)
	if !Contain(wide, []byte("/jobs/11")) || Contain(wide, []byte("/other")) {
		t.Errorf("got %q", wide)
	}
}
