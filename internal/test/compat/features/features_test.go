package features

import "testing"

// A feature that Names missed would silently lose its mutant.
func TestEveryFrozenFeatureIsListed(t *testing.T) {
	want := map[int]int{4: 17, 5: 7, 6: 9, 7: 10, 8: 15}
	for version := FirstPinned; version <= LastPinned; version++ {
		if names := Names(t, "../../../..", version); len(names) != want[version] {
			t.Errorf("version %d has the features %s, want %d", version, names, want[version])
		}
	}
}
