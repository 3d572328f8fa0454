package flow

import (
	"math/rand/v2"
	"testing"
)

// The fifo against a slice.
func TestFIFO(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var f FIFO[int]
	var model []int
	for i := range 100_000 {
		burst := i/5000%2 == 0 // phases of growth and of shrinking
		if random.IntN(10) < 3 != burst {
			f.Push(i)
			model = append(model, i)
		} else if len(model) > 0 {
			if got := f.Pop(); got != model[0] {
				t.Fatalf("popped %d, want %d", got, model[0])
			}
			model = model[1:]
		}
		if f.n != len(model) {
			t.Fatalf("%d in it, want %d", f.n, len(model))
		}
	}
	for f.n > 0 {
		f.Pop()
	}
	f.Push(1)
	f.Pop()
	for _, v := range f.ring {
		if v != 0 {
			t.Fatal("an empty fifo keeps what was popped")
		}
	}
	if len(f.ring) > KeptRing {
		t.Fatal("an empty fifo keeps a large ring")
	}
}
