package directory_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Only a zone with over half of the seats must have neighbours, and then as many pairs as it has seats more than the others.
func TestAlternateFindsTheBestOrder(t *testing.T) {
	zones := []string{"", "a", "b", "c"}
	for size := 2; size <= 7; size++ {
		for code := range 1 << (2 * size) {
			zone := func(node int) string { return zones[code>>(2*node)&3] }
			nodes, members, least := make([]int, size), map[string]int{}, 0
			for node := range nodes {
				if nodes[node] = node; zone(node) != "" {
					members[zone(node)]++
					least = max(least, 2*members[zone(node)]-size)
				}
			}
			seats, pairs := slices.Clone(nodes), 0
			directory.Alternate(seats, zone)
			for seat, node := range seats {
				if zone(node) != "" && zone(node) == zone(seats[(seat+1)%size]) {
					pairs++
				}
			}
			if pairs != least || seats[0] != 0 || !slices.Equal(slices.Sorted(slices.Values(seats)), nodes) {
				t.Fatalf("zones %#x: the order %v has %d pairs in one zone, want %d", code, seats, pairs, least)
			}
		}
	}
}
