package heapwalk

import (
	"maps"
	"testing"
)

type (
	foreign struct{ bytes []byte }
	claimed struct{ bytes []byte }
	holder  struct {
		next    *holder
		lists   [2][]byte
		byName  map[string][]byte
		boxed   any
		foreign *foreign
		claimed []claimed
	}
)

func TestSizeCountsWhatIsReachableOnce(t *testing.T) {
	const unit = 10_000 // far more than the structs take
	units := func(n int) []byte { return make([]byte, n*unit) }
	shared := units(1)
	h := &holder{lists: [2][]byte{shared, shared}, byName: map[string][]byte{string(units(2)): units(4)}, boxed: units(8),
		foreign: &foreign{bytes: units(16)}, claimed: []claimed{{units(32)}}}
	h.next = h
	w, visited := New("sim/internal/heapwalk.foreign"), 0
	On(w, func(c *claimed) bool {
		visited += len(c.bytes) / unit
		return false
	})
	for walk := 1; walk <= 2; walk++ {
		if got := w.Size(h) / unit; got != 15 || visited != 32*walk {
			t.Errorf("walk %d counted %d units, want 15, and the visitor has seen %d", walk, got, visited)
		}
	}
}

func TestCensusCountsEntriesByField(t *testing.T) {
	units := func(n int) []byte { return make([]byte, n*bytesPerEntry) }
	shared := units(1)
	h := &holder{lists: [2][]byte{shared, shared}, byName: map[string][]byte{"a": shared, "b": units(2)}, boxed: []int{1, 2, 3},
		foreign: &foreign{bytes: units(16)}, claimed: []claimed{{units(4)}, {units(8)}}}
	h.next = &holder{next: h}
	got := map[string]int{}
	New("sim/internal/heapwalk.foreign").Census(h, got)
	want := map[string]int{"*heapwalk.holder": 2, "heapwalk.holder.lists": 1, "heapwalk.holder.byName": 2 + 3, "heapwalk.holder.boxed": 3,
		"heapwalk.holder.claimed": 2, "heapwalk.claimed.bytes": 12}
	if !maps.Equal(got, want) {
		t.Errorf("counted %v, want %v", got, want)
	}
}
