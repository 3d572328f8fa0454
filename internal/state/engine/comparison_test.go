package engine

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
)

func describeEntry(x *Entry) string {
	if x == nil {
		return ""
	}
	return fmt.Sprintf("%x %d %x", x.Key, x.Kind, x.Value)
}

// compareExports is the model of a Comparison.
func compareExports(before, after []Entry, sameFrom []byte) (pairs [][2]string) {
	for len(before)+len(after) > 0 {
		order := len(after) - len(before)
		if len(before) > 0 && len(after) > 0 {
			order = before[0].Compare(&after[0])
		}
		var pair [2]string
		var key []byte
		if order <= 0 {
			pair[0], key, before = describeEntry(new(before[0].WithoutValue())), before[0].Key, before[1:]
		}
		if order >= 0 {
			pair[1], after = describeEntry(new(after[0].WithoutValue())), after[1:]
		}
		if pair[0] != pair[1] || bytes.Compare(key, sameFrom) >= 0 {
			pairs = append(pairs, pair)
		}
	}
	return pairs
}

func TestComparisonYieldsTheDifferenceOfTwoExports(t *testing.T) {
	slots := history(4, 12, 6000)
	// A few writes in each further slot leave most subtrees shared, and hide rows of those.
	for i, s := range history(5, 8, 6000)[1:] {
		s.writes, s.checkpoint = s.writes[:min(len(s.writes), 2*i)], true
		slots = append(slots, s)
	}
	var states [][]Entry
	var trees []Trees
	all := emptyEngine() // it never cleans
	savedStates(slots, func(e *Engine, seq uint64, _ *slot) {
		entries := exported(e)
		must(all.Load(seq, nil, slices.Values(entries)))
		states, trees = append(states, entries), append(trees, all.Trees())
		for i := max(0, len(states)-3); i < len(states); i++ {
			from := rowEnd
			if i%2 == 1 {
				from = entries[len(entries)/2].Key
			}
			var got [][2]string
			c := all.CompareWith(trees[i])
			c.IncludeFrom(from)
			for c.Next() {
				got = append(got, [2]string{describeEntry(c.Old), describeEntry(c.New)})
			}
			if want := compareExports(states[i], entries, from); !slices.Equal(got, want) || all.Err() != nil {
				t.Fatalf("slot %d and state %d: %d entries, want %d: %v", seq, i, len(got), len(want), all.Err())
			}
		}
	})
}

func TestExportRefusesARowThatContradictsItsTree(t *testing.T) {
	e, row := emptyEngine(), Entry{testKey(1), EntryRow, []byte("right")}
	must(e.Load(1, nil, slices.Values([]Entry{row})))
	batch := e.Local()
	batch.Set(row.Key, []byte("wrong"))
	batch.Commit()
	if entries := exported(e); entries != nil || !errors.Is(e.Err(), ErrMismatch) {
		t.Errorf("it yields %v, and fails with %v", entries, e.Err())
	}
}
