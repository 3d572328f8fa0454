package health

import (
	"math"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
)

func TestOneNodeCannotDistortTheLoad(t *testing.T) {
	g := &directory.Group{ID: 7}
	g.Seats.Nodes, g.Seats.Members = []int{0, 1, 2, 3}, &placement.Configuration{Nodes: make([]placement.Node, 4)}
	at := func(millis int64, count uint64) *Vitals {
		return &Vitals{Vitals: control.Vitals{UptimeMillis: millis, Requests: count, RequestMicros: 900 * count,
			Groups: []control.GroupLoad{{Group: 1}, {Group: 7, Ordered: count, Reads: 3 * count}}}}
	}
	first, second := at(1000, 100), at(3000, 500)
	for name, faulty := range map[string]*Vitals{"silent": nil, "restarted": at(5, 0), "idle": at(3000, 100), "inflating": at(1001, math.MaxUint32)} {
		got := LoadOf(g, VitalsByNode{0: first, 1: first, 2: first, 3: first}, VitalsByNode{0: second, 1: faulty, 2: second, 3: second})
		if want := (Load{200, 600, 900}); got != want {
			t.Errorf("with a %s node: %+v, want %+v", name, got, want)
		}
	}
}
