package heapwalk

import "testing"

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
