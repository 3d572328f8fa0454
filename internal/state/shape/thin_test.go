package shape

import "testing"

// The shape of a tree decides its root, so all releases must join the same nodes.
func TestThinEndsExactlyAtItsWeight(t *testing.T) {
	if !Thin(MinEntries, ThinWeight-1) || Thin(MinEntries, ThinWeight) {
		t.Error("nodes are joined at another weight")
	}
}

func TestSplitDividesByWeightOnlyAboveTheLimit(t *testing.T) {
	const count, heavy = MaxEntries + 2, 10
	for excess, want := range []int{count / 2, heavy/2 + 1} {
		lengths := make([]int, count)
		for i := range MaxWeight + excess - count*EntrySize {
			lengths[i%heavy]++
		}
		if ends := Split(count, false, func(i int) int { return lengths[i] }); ends[0] != want {
			t.Errorf("%d bytes above the limit, the nodes end at %v; want the first at %d", excess, ends, want)
		}
	}
}
