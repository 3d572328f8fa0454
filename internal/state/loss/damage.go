package loss

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"sort"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// Row is a row whose value is lost. Its tree still has these facts.
type Row struct {
	Key    []byte
	Digest wire.Digest
	Length int
}

// Had reports whether a value is the lost one.
func (r Row) Had(value []byte) bool {
	return len(value) == r.Length && sha256.Sum256(value) == r.Digest
}

// Span is the rows from Lo on and before Hi, of which not even the keys are known. A nil Hi is no bound.
type Span struct{ Lo, Hi []byte }

// Overlaps reports whether the span has a key from lo on and before hi. A nil hi is no bound.
func (s Span) Overlaps(lo, hi []byte) bool {
	return (hi == nil || bytes.Compare(s.Lo, hi) < 0 && bytes.Compare(lo, hi) < 0) && (s.Hi == nil || bytes.Compare(lo, s.Hi) < 0)
}

// Damage is the lost part of some rows.
type Damage struct {
	Rows  []Row  // ascending, and outside Spans
	Spans []Span // ascending and disjoint
}

// Empty reports whether nothing is lost.
func (d Damage) Empty() bool { return len(d.Rows)+len(d.Spans) == 0 }

// Between returns the lost Rows from lo on and before hi. A nil hi is no bound.
func (d Damage) Between(lo, hi []byte) []Row {
	from := func(rows []Row, key []byte) int {
		return sort.Search(len(rows), func(i int) bool { return bytes.Compare(rows[i].Key, key) >= 0 })
	}
	rows := d.Rows[from(d.Rows, lo):]
	if hi != nil {
		rows = rows[:from(rows, hi)]
	}
	return rows
}

// Hides reports whether one of the Spans overlaps these bounds.
func (d Damage) Hides(lo, hi []byte) bool {
	at := sort.Search(len(d.Spans), func(i int) bool { return d.Spans[i].Hi == nil || bytes.Compare(lo, d.Spans[i].Hi) < 0 })
	return at < len(d.Spans) && d.Spans[at].Overlaps(lo, hi)
}

// Touches reports whether a row within these bounds may be lost.
func (d Damage) Touches(lo, hi []byte) bool { return len(d.Between(lo, hi)) > 0 || d.Hides(lo, hi) }

// Lacks reports whether the row with a key may be lost.
func (d Damage) Lacks(key []byte) bool { return d.Touches(key, Next(key)) }

// Next returns the lowest key above a key.
func Next(key []byte) []byte { return append(slices.Clip(key), 0) }

// Within returns the damage to the rows that begin with a prefix, without that prefix. Its last byte is below 255.
func (d Damage) Within(prefix []byte) (part Damage) {
	end := bytes.Clone(prefix)
	end[len(end)-1]++
	for _, r := range d.Between(prefix, end) {
		r.Key = r.Key[len(prefix):]
		part.Rows = append(part.Rows, r)
	}
	inside := func(bound []byte) []byte {
		if rest, ok := bytes.CutPrefix(bound, prefix); ok {
			return rest
		}
		return nil
	}
	for _, s := range d.Spans {
		if s.Overlaps(prefix, end) {
			part.Spans = append(part.Spans, Span{inside(s.Lo), inside(s.Hi)})
		}
	}
	return part
}

// Join returns the union of spans that all have a Hi, in the order of Damage.Spans.
func Join(spans []Span) (joined []Span) {
	for _, s := range slices.SortedFunc(slices.Values(spans), func(a, b Span) int { return bytes.Compare(a.Lo, b.Lo) }) {
		if last := len(joined) - 1; last < 0 || bytes.Compare(joined[last].Hi, s.Lo) < 0 {
			joined = append(joined, s)
		} else if bytes.Compare(joined[last].Hi, s.Hi) < 0 {
			joined[last].Hi = s.Hi
		}
	}
	return joined
}
