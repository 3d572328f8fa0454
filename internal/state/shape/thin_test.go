package shape

import "testing"

// The shape of a tree decides its root, so all releases must join the same nodes.
func TestThinEndsExactlyAtItsWeight(t *testing.T) {
	if !Thin(MinEntries, ThinWeight-1) || Thin(MinEntries, ThinWeight) {
		t.Error("nodes are joined at another weight")
	}
}
