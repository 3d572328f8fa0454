package health

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// latencyWith returns the answer, as it arrives, of a node whose p99 is 900 µs.
func latencyWith(t *testing.T, groups ...control.GroupLatency) (received control.Latency) {
	sent := control.Latency{P99Micros: 900}
	sent.SetGroups(groups)
	if err := codec.Decode(codec.Encode(&sent), &received); err != nil {
		t.Fatal(err)
	}
	return received
}

func TestGroupHasItsOwnLatency(t *testing.T) {
	var many []control.GroupLatency
	for id := range uint64(directory.MaxSeats) {
		many = append(many, control.GroupLatency{Group: 100 + id, P99Micros: 1})
	}
	honest := latencyWith(t, control.GroupLatency{Group: 0, P99Micros: 900}, control.GroupLatency{Group: 7, P99Micros: 5})
	liar := latencyWith(t, control.GroupLatency{Group: 7, P99Micros: 1e9}, control.GroupLatency{Group: 7, P99Micros: 1e9})
	without, full := latencyWith(t), latencyWith(t, many...)
	for name, c := range map[string]struct {
		all  Latencies
		want uint64
	}{
		"beside a slow group":  {Latencies{0: honest, 1: honest, 2: honest, 3: honest}, 5},
		"with a liar":          {Latencies{0: honest, 1: honest, 2: honest, 3: liar}, 5},
		"with junk":            {Latencies{0: honest, 1: honest, 2: without, 3: {P99Micros: 1e9, Spare: "junk"}}, 5},
		"before it has opened": {Latencies{0: without, 1: without, 2: without, 3: without}, 0},
		"beyond a full list":   {Latencies{0: full, 1: full, 2: full, 3: full}, 900},
	} {
		if got := c.all.Of(&directory.Group{ID: 7, Seats: directory.Seats{Nodes: []int{0, 1, 2, 3}}}).P99Micros; got != c.want {
			t.Errorf("%s: the p99 is %d, want %d", name, got, c.want)
		}
	}
}
