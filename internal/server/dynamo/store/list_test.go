package store

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/async"
)

// A table that List has opened is in the cache.
func TestListOpensOnlyTheTablesNearItsPage(t *testing.T) {
	t.Parallel()
	d, names := newDoubt(t), []string{"items"}
	for i := range 2*tablesAtOnce + 8 { // all are shortened, in pairs to the same start
		names = append(names, fmt.Sprintf("t%02d%s%d", i/2, strings.Repeat("n", MaxStoredName), i%2))
	}
	d.must(async.Each(len(names)-1, 16, func(i int) error {
		table := definition()
		table.Name = names[1+i]
		return d.healthy.Create(t.Context(), table)
	}))
	for _, c := range []struct{ after, limit int }{{0, 1}, {0, tablesAtOnce - 1}, {1, 2}, {2, 2}, {41, 3}, {len(names) - 2, 1}} {
		s := d.connect()
		got, more, err := s.List(t.Context(), names[c.after], c.limit)
		d.must(err)
		if want := names[c.after+1:]; !slices.Equal(got, want[:c.limit]) || more != (len(want) > c.limit) {
			t.Errorf("%+v: got %.4q, more: %v", c, got, more)
		}
		if opened := len(s.known()); opened > tablesAtOnce {
			t.Errorf("%+v: List has opened %d tables", c, opened)
		}
	}
}

// The stored names differ only in their hashes, so the first names may be among the last that List opens.
func TestListSortsMoreTablesWithOneStartThanItOpensAtOnce(t *testing.T) {
	t.Parallel()
	d, names := newDoubt(t), make([]string, tablesAtOnce+8)
	for i := range names {
		names[i] = fmt.Sprintf("%s%02d", strings.Repeat("n", MaxStoredName), i)
	}
	d.must(async.Each(len(names), 16, func(i int) error {
		table := definition()
		table.Name = names[i]
		return d.healthy.Create(t.Context(), table)
	}))
	const limit = tablesAtOnce - 2
	got, more, err := d.healthy.List(t.Context(), "items", limit)
	if err != nil || !more || !slices.Equal(got, names[:limit]) {
		t.Errorf("got %q, more: %v (%v)", got, more, err)
	}
}
