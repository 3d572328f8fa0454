package kv

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// A key in two vacancies would stay hidden by the one that its creation does not divide.
func TestMergeOfManyVacanciesKeepsThemDisjoint(t *testing.T) {
	const count = maxAbsorbed + 3
	x := vacancies{storage.NewMemRows(), true}
	bound := func(i int) []byte { return stem(fmt.Appendf(nil, "%03d", i)) }
	for i := range count {
		for revision := range int64(minVacancyRows) {
			x.rows.Set(versionKey(bound(i), 2+revision, 0, kindTombstone), nil)
		}
		x.add(vacancy{bound(i), bound(i + 1), 100})
	}
	x.merge(vacancy{bound(0), bound(count), 101})
	end, left := bound(0), 0
	x.after(nil, func(v vacancy) bool {
		if string(v.lo) != string(end) {
			t.Errorf("a vacancy from %q follows one up to %q", v.lo, end)
		}
		end, left = v.hi, left+1
		return true
	})
	if want := count - maxAbsorbed + 1; left != want {
		t.Errorf("%d vacancies are left, want %d", left, want)
	}
}
