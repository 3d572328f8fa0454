package readindex

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
)

func TestChangesOfARangeAreJoined(t *testing.T) {
	list := func(lo, rows, hi string) *ChangeRows { return &ChangeRows{"k", "l", lo, hi, strings.Split(rows, "")} }
	for name, x := range map[string]struct{ found, want *ChangeRows }{
		"overlap":          {list("4", "56", "8"), list("3", "356", "8")},
		"adjacent":         {list("1", "2", "3"), list("1", "235", "6")},
		"within":           {list("4", "5", "6"), list("3", "35", "6")},
		"around":           {list("1", "2357", "9"), list("1", "2357", "9")},
		"later with a gap": {list("7", "8", "9"), list("7", "8", "9")},
		"older with a gap": {list("0", "1", "2"), list("3", "35", "6")},
	} {
		known := []*ChangeRows{list("3", "35", "6")}
		if got := WithChanges(known, x.found); len(got) != 1 || !reflect.DeepEqual(got[0], x.want) {
			t.Errorf("%s: got %v, want %v", name, got[0], x.want)
		}
		if !reflect.DeepEqual(known[0], list("3", "35", "6")) {
			t.Errorf("%s: the known list has become %v", name, known[0])
		}
	}
}

func TestRememberedChangesAreBounded(t *testing.T) {
	var x Index
	h := x.Use(nil, wire.Digest{}, 1, always(at(1)))
	for i := range 2 * maxChangeLists {
		x.Learn(h, nil, &ChangeRows{Key: fmt.Sprint(i), Hi: "z"})
	}
	if x.Learn(h, nil, &ChangeRows{Key: strings.Repeat("k", maxRangeBounds+1)}); len(h.Changes()) != maxChangeLists || h.Changes()[0].Key != fmt.Sprint(maxChangeLists) {
		t.Errorf("%d lists remain, from %q on", len(h.Changes()), h.Changes()[0].Key)
	}
	long := &ChangeRows{Key: "long", Hi: "z"}
	for i := range maxChangeRows + 10 {
		long.Rows = append(long.Rows, fmt.Sprintf("%05d", i))
	}
	x.Learn(h, nil, long)
	scope := Scope{Changes: h.Changes()}
	if kept := scope.RecallChanges([]byte("long"), nil); kept.Lo != "00010" || len(kept.Rows) != maxChangeRows || x.Bytes() < kept.size() {
		t.Errorf("%d rows from %q on count for %d bytes", len(kept.Rows), kept.Lo, x.Bytes())
	}
	x.Learn(h, nil, &ChangeRows{Key: "short", Hi: "z", Rows: []string{"a"}})
	if len(h.Changes()) != 1 {
		t.Errorf("%d lists remain beside the newest row", len(h.Changes())-1)
	}
}
