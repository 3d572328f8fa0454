package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// TestLostNewViewUnderLoad: a replica that came back without the NewView of the view
// asks for it also while it executes what the others commit.
func TestLostNewViewUnderLoad(t *testing.T) {
	g := newGroup(t, nil, 1<<40)
	number := uint64(0)
	order := func(ticks int) {
		for range ticks {
			number++
			g.ask(number)
			g.run(1)
		}
	}
	g.drop = func(from, to int, kind message.Kind) bool {
		return from == 3 || to == 3 || from == 0 && kind == message.KindPrePrepare
	}
	order(100) // without 3 the others go to view 1
	r := g.w.replica(3, nil)
	r.view, r.active, r.catchUp.joining = 1, false, false // as its log told
	g.all[3] = r
	g.drop = func(_, to int, kind message.Kind) bool { return to == 3 && kind == message.KindNewView }
	order(20)
	if !g.all[1].active || g.all[1].view != 1 || r.active || r.view != 1 {
		t.Fatalf("views %d and %d, active %v and %v", g.all[1].view, r.view, g.all[1].active, r.active)
	}
	g.drop = func(int, int, message.Kind) bool { return false }
	if order(40); !r.active {
		t.Errorf("I9: 400 ms after its links are well the replica is not in view 1; it has executed %d of %d", r.exec.ordered, g.all[1].exec.ordered)
	}
}
