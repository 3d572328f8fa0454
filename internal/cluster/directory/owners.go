package directory

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/pbft"
)

type ownedRange struct {
	Range
	group uint64
}

// Owner is Snapshot.Owner with an index, which it rebuilds when it meets an outdated entry.
func (c *Copy) Owner(keyspace []byte) *Group {
	if bytes.Equal(keyspace, pbft.ClusterKeyspace) {
		return c.Groups[0]
	}
	position := Position(keyspace)
	if at, ok := slices.BinarySearchFunc(c.owners, position, ownedRange.Compare); ok {
		if g := c.Group(c.owners[at].group); g != nil && g.Ranges.Has(position) {
			return g
		}
	}
	c.owners = c.owners[:0]
	for _, g := range c.LiveGroups() {
		for _, r := range g.Ranges {
			c.owners = append(c.owners, ownedRange{r, g.ID})
		}
	}
	slices.SortFunc(c.owners, func(a, b ownedRange) int { return cmp.Compare(a.Lo, b.Lo) })
	return c.Snapshot.Owner(keyspace)
}
