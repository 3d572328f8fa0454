package health

import (
	"testing"

	"github.com/tagma-db/tagma/internal/transport"
)

// An operator who reads "no quorum" may begin a recovery.
func TestFullNodesAreNotTakenForALostQuorum(t *testing.T) {
	ok, down := Replica{Verdict: OK}, Replica{Verdict: Down, Absent: true, Reason: "no connection"}
	full := unreached(3, transport.AtCapacity.String()+": no memory")
	for _, c := range []struct {
		replicas        []Replica
		unknown, advice bool
	}{
		{[]Replica{full, full, full, full}, true, true},
		{[]Replica{ok, full, full, down}, true, true},
		{[]Replica{ok, ok, ok, full}, false, true},
		{[]Replica{ok, full, down, down}, false, false},
		{[]Replica{ok, ok, full, down}, false, false}, // the two would have answered if the group served
		{[]Replica{ok, ok, ok, down}, false, false},
	} {
		g := Group{N: 4, F: 1, Quorum: 3, Replicas: c.replicas}
		g.State = stateOf(g, true)
		g.allowForVantage(nil, func(int) bool { return false })
		if got := advise(g, surroundings{}); g.Full() != c.unknown || (got == adviceWhenFull) != c.advice {
			t.Errorf("%+v: full %t: %s", c, g.Full(), got)
		}
	}
}
