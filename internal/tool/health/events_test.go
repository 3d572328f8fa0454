package health

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// nineEvents answers with two events in each page.
func nineEvents(q directory.EventQuery) (p directory.EventPage, _ error) {
	for id := uint64(9); id > 0 && len(p.Events) < 2; id-- {
		if q.Before == 0 || id < q.Before {
			signer := directory.Operator{Key: auth.PublicKey{byte(id)}, Name: fmt.Sprint("op", id%3)}
			p.Events, p.More = append(p.Events, directory.Event{ID: id, Time: int64(id), Text: fmt.Sprint("text ", id), Signers: []directory.Operator{signer}}), id > 1
		}
	}
	return p, nil
}

func TestEventFilters(t *testing.T) {
	for _, c := range []struct {
		filter EventFilter
		want   []uint64
		more   bool
	}{
		{EventFilter{}, []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9}, false},
		{EventFilter{Limit: 2}, []uint64{8, 9}, true},
		{EventFilter{Limit: 2, After: 7}, []uint64{8, 9}, false},
		{EventFilter{After: 2, Before: 6}, []uint64{3, 4, 5}, false},
		{EventFilter{Since: time.UnixMilli(8)}, []uint64{8, 9}, false},
		{EventFilter{Signer: "op1", Limit: 2}, []uint64{4, 7}, true},
		{EventFilter{Signer: "02000000"}, []uint64{2}, false},
		{EventFilter{Signer: "02"}, nil, false},
		{EventFilter{Text: regexp.MustCompile("[15]$")}, []uint64{1, 5}, false},
	} {
		h, err := c.filter.collect(nineEvents)
		var got []uint64
		for _, e := range h.Events {
			got = append(got, e.ID)
		}
		if err != nil || !slices.Equal(got, c.want) || h.More != c.more {
			t.Errorf("%+v selects %v, more %t: %v", c.filter, got, h.More, err)
		}
	}
}

func TestEventsArePrintable(t *testing.T) {
	e := describeEvent(&directory.Event{Kind: 63, Text: "a\x1b[2J\tb\nc\u202e", Refusal: "d\re", Signers: []directory.Operator{{Name: "f\n"}}})
	if e.Kind != "other" || e.Text != "a?[2J?b\nc?" || e.Refusal != "d?e" || e.Signers[0].Name != "f?" {
		t.Errorf("%+v", e)
	}
}

func TestOneNodeCannotInflatePercentiles(t *testing.T) {
	all := Latencies{
		0: latencyWith(t, control.GroupLatency{P50Micros: 1, P99Micros: 5}),
		1: latencyWith(t, control.GroupLatency{P50Micros: 2, P99Micros: 4}),
		2: latencyWith(t, control.GroupLatency{P50Micros: 1e9, P90Micros: 1e9, P99Micros: 1e9}),
	}
	if got := all.Of(&directory.Group{Seats: directory.Seats{Nodes: []int{0, 1, 2, 3}}}); got != (control.Latency{P50Micros: 2, P99Micros: 5}) {
		t.Errorf("%+v", got)
	}
}
