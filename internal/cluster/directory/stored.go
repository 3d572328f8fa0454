package directory

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// Stored returns the copy as group 0 stores it. The keys lie from FirstKey on and before EndKey.
func (c *Copy) Stored() Memory {
	stored, stamp := maps.Clone(c.tree), c.Certificate.Summary().Directory
	stored.Set([]byte{spaceStamp}, codec.Encode(&stamp))
	for _, key := range slices.Sorted(maps.Keys(c.rows)) {
		r := c.rows[key]
		stored.Set(append([]byte{spaceRows}, key...), codec.Encode(&r))
		stored.Set(recentKey(r.Version, key), nil)
	}
	return stored
}

// EndKey is the first byte of the keys of a Store that follow the directory, which are those of its history.
const EndKey = spaceEvents

// ProofsKey is the first byte of the keys that follow the history, which are those of the proofs of convictions.
const ProofsKey = spaceProofs

// RootChanged returns the last version that has changed the policy or the row of group 0.
func (c *Copy) RootChanged() uint64 {
	return max(c.rows[PolicyRow].Version, c.rows[GroupRow(0)].Version)
}
