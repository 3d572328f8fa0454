package directory

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/pbft"
)

// maxMoved is how many groups may change their ranges before the index of owners is rebuilt.
const maxMoved = 256

// ownerIndex finds the owner of a position without a scan of all groups.
type ownerIndex struct {
	ranges []ownedRange // ascending; empty until it is needed
	moved  []uint64     // groups whose ranges have changed since, at most maxMoved
}

type ownedRange struct {
	Range
	group uint64
}

// note takes the rows that lead from one snapshot to the next.
func (x *ownerIndex) note(old, next *Snapshot, rows []Row) {
	for _, r := range rows {
		if r.Key[0] != 'g' || len(x.ranges) == 0 {
			continue
		}
		id := binary.BigEndian.Uint64([]byte(r.Key[1:]))
		if was, g := old.Group(id), next.Group(id); g != nil && (was == nil || !slices.Equal(was.Ranges, g.Ranges)) {
			x.moved = append(x.moved, id)
		}
		if len(x.moved) > maxMoved {
			*x = ownerIndex{}
		}
	}
}

// Owner is Snapshot.Owner with an index.
func (c *Copy) Owner(keyspace []byte) *Group {
	if bytes.Equal(keyspace, pbft.ClusterKeyspace) {
		return c.Groups[0]
	}
	x, position := &c.owners, Position(keyspace)
	owns := func(id uint64) bool {
		g := c.Group(id)
		return g != nil && g.Ranges.Has(position)
	}
	if at, ok := slices.BinarySearchFunc(x.ranges, position, ownedRange.Compare); ok && owns(x.ranges[at].group) {
		return c.Groups[x.ranges[at].group]
	}
	if at := slices.IndexFunc(x.moved, owns); at >= 0 {
		return c.Groups[x.moved[at]]
	}
	*x = ownerIndex{}
	for _, g := range c.LiveGroups() {
		for _, r := range g.Ranges {
			x.ranges = append(x.ranges, ownedRange{r, g.ID})
		}
	}
	slices.SortFunc(x.ranges, func(a, b ownedRange) int { return cmp.Compare(a.Lo, b.Lo) })
	return c.Snapshot.Owner(keyspace)
}
