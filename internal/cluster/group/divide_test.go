package group

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// TestDivideFollowsTheStates moves the second quarter from group 0 to group 1. The directory
// has not heard of that, and after a loss either group's state may be old or missing.
func TestDivideFollowsTheStates(t *testing.T) {
	const quarter = directory.Space / 4
	quarters := func(lo, hi uint64) directory.Ranges { return directory.Ranges{{Lo: lo * quarter, Hi: hi * quarter}} }
	state := func(id, move uint64, phase directory.Phase, served directory.Ranges) *State {
		s := &State{record: record{Group: id, Status: directory.Status{Move: move, Phase: phase}}, spans: spans{}.cover(served)}
		s.move.seal.spans = spans{}.cover(quarters(1, 2))
		return s
	}
	sending, sealed, done := state(0, 1, directory.Sending, quarters(0, 2)), state(0, 1, directory.Sealed, quarters(0, 1)), state(0, 1, directory.Clean, quarters(0, 1))
	receiving, arrived, open := state(1, 1, directory.Receiving, quarters(2, 4)), state(1, 1, directory.Arrived, quarters(2, 4)), state(1, 1, directory.Open, quarters(1, 4))
	idle := state(1, 0, directory.Clean, quarters(2, 4))
	s := &directory.Snapshot{Groups: []*directory.Group{{Ranges: quarters(0, 2)}, {ID: 1, Ranges: quarters(2, 4)}}}
	for name, c := range map[string]struct {
		states []*State
		want   string // for each group: its quarters, the groups that supply them, those that are missing, and AsIs
	}{
		"copying":               {[]*State{sending, receiving}, "2 [0] 0 false; 2 [1] 0 false; "},
		"not begun":             {[]*State{sending, idle}, "2 [0] 0 false; 2 [1] 0 true; "},
		"handing over":          {[]*State{sealed, arrived}, "2 [0 0] 0 false; 2 [1] 0 false; "},
		"opened":                {[]*State{sealed, open}, "1 [0] 0 false; 3 [1] 0 false; "},
		"an old source":         {[]*State{sending, open}, "1 [0] 0 false; 3 [1] 0 false; "},
		"a much older source":   {[]*State{state(0, 0, directory.Clean, quarters(0, 2)), open}, "1 [0] 0 false; 3 [1] 0 false; "},
		"an old target":         {[]*State{done, arrived}, "1 [0] 0 true; 3 [1 1] 0 false; "},
		"a much older target":   {[]*State{done, receiving}, "2 [0] 1 false; 2 [1] 0 false; "},
		"no target":             {[]*State{sealed}, "2 [0 0] 0 false; 2 [] 2 false; "},
		"an unlisted successor": {[]*State{done, state(2, 1, directory.Clean, quarters(1, 4))}, "2 [0 2] 0 false; 2 [2] 0 false; "},
	} {
		got := ""
		for _, x := range Divide(s, c.states) {
			from := []uint64{}
			for _, claim := range x.Claims {
				from = append(from, claim.From)
			}
			got += fmt.Sprintf("%d %v %d %t; ", x.Ranges.Size()/quarter, from, x.Missing.Size()/quarter, x.AsIs)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
