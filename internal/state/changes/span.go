package changes

import (
	"bytes"
	"cmp"
	"slices"
)

// Span is the keys from Lo up to, but not including, Hi. An empty Hi means that there is no upper end.
// A list of spans is "merged" if they are ascending, not empty, and have a gap between any two.
type Span struct{ Lo, Hi []byte }

// SpanOf converts an interval as etcd writes it: an empty end means the key alone, and
// a zero byte means all keys from it on.
func SpanOf(key, end []byte) Span {
	switch {
	case len(end) == 0:
		return Span{key, append(slices.Clip(key), 0)}
	case len(end) == 1 && end[0] == 0:
		return Span{Lo: key}
	}
	return Span{key, end}
}

// Interval is the inverse of SpanOf. Its key is never empty, because no stored key is.
func (s Span) Interval() (key, end []byte) {
	key, end = s.Lo, s.Hi
	if len(end) == len(key)+1 && len(key) > 0 && end[len(key)] == 0 && bytes.HasPrefix(end, key) {
		return key, nil
	}
	if len(key) == 0 {
		key = []byte{0}
	}
	if len(end) == 0 {
		end = []byte{0}
	}
	return key, end
}

// EndsAfter reports whether the span's upper end is above a key.
func (s Span) EndsAfter(key []byte) bool { return len(s.Hi) == 0 || bytes.Compare(key, s.Hi) < 0 }

// Empty reports whether the span has no key.
func (s Span) Empty() bool { return !s.EndsAfter(s.Lo) }

// CompareEnds orders two upper ends, of which an empty one is the highest.
func CompareEnds(a, b []byte) int {
	if len(a) == 0 || len(b) == 0 {
		return cmp.Compare(len(b), len(a))
	}
	return bytes.Compare(a, b)
}

// Merge returns the merged list with the same keys. It reorders its argument.
func Merge(spans []Span) (merged []Span) {
	slices.SortFunc(spans, func(a, b Span) int { return bytes.Compare(a.Lo, b.Lo) })
	for _, next := range spans {
		last := len(merged) - 1
		switch {
		case next.Empty():
		case last < 0 || (len(merged[last].Hi) > 0 && bytes.Compare(merged[last].Hi, next.Lo) < 0):
			merged = append(merged, next)
		case CompareEnds(merged[last].Hi, next.Hi) < 0:
			merged[last].Hi = next.Hi
		}
	}
	return merged
}

// IsMerged reports whether a list is merged.
func IsMerged(spans []Span) bool {
	for i, s := range spans {
		if s.Empty() || (i > 0 && (len(spans[i-1].Hi) == 0 || bytes.Compare(spans[i-1].Hi, s.Lo) >= 0)) {
			return false
		}
	}
	return true
}

// Intersect returns the keys that are in both merged lists.
func Intersect(a, b []Span) (both []Span) {
	for len(a) > 0 && len(b) > 0 {
		if CompareEnds(a[0].Hi, b[0].Hi) > 0 {
			a, b = b, a
		}
		common := a[0]
		if bytes.Compare(common.Lo, b[0].Lo) < 0 {
			common.Lo = b[0].Lo
		}
		if !common.Empty() {
			both = append(both, common)
		}
		a = a[1:]
	}
	return both
}

// holder returns the last span of a merged list that begins at or before a key.
func holder(merged []Span, key []byte) (Span, bool) {
	at, found := slices.BinarySearchFunc(merged, key, func(s Span, key []byte) int { return bytes.Compare(s.Lo, key) })
	if !found {
		at--
	}
	if at < 0 {
		return Span{}, false
	}
	return merged[at], true
}

// Contain reports whether a merged list has a key.
func Contain(merged []Span, key []byte) bool {
	s, ok := holder(merged, key)
	return ok && s.EndsAfter(key)
}

// Cover reports whether a merged list has all keys of a span that is not empty.
func Cover(merged []Span, keys Span) bool {
	s, ok := holder(merged, keys.Lo)
	return ok && CompareEnds(keys.Hi, s.Hi) <= 0
}

// Widen returns a merged list of at most count spans, with bounds of at most boundBytes, that has
// all keys of a merged list. It closes those gaps first whose two sides share the longest prefix,
// because few other keys are likely to lie there. For example, with a count of 2, the keys
// /jobs/1, /jobs/2 and /users/1 become the spans [/jobs/1, /jobs/2] and [/users/1].
func Widen(merged []Span, count, boundBytes int) []Span {
	spans := make([]Span, len(merged))
	for i, s := range merged {
		spans[i] = Span{s.Lo[:min(len(s.Lo), boundBytes)], shortEnd(s.Hi, boundBytes)}
	}
	if spans = Merge(spans); len(spans) <= count {
		return spans
	}
	type gap struct{ after, shared int }
	gaps := make([]gap, len(spans)-1)
	for i := range gaps {
		gaps[i] = gap{i, sharedPrefix(spans[i].Hi, spans[i+1].Lo)}
	}
	slices.SortStableFunc(gaps, func(a, b gap) int { return cmp.Compare(b.shared, a.shared) })
	for _, g := range gaps[:len(spans)-count] {
		spans[g.after].Hi = spans[g.after+1].Lo
	}
	return Merge(spans)
}

// shortEnd returns an upper end of at most so many bytes that is not below hi.
func shortEnd(hi []byte, size int) []byte {
	if len(hi) <= size {
		return hi
	}
	for size > 0 && hi[size-1] == 0xff {
		size--
	}
	if size == 0 {
		return nil
	}
	end := bytes.Clone(hi[:size])
	end[size-1]++
	return end
}

func sharedPrefix(a, b []byte) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}
