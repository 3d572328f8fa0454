package shardwalk

import (
	"math/bits"

	"github.com/tagma-db/tagma/internal/base/shard"
)

// Position is how far a walk has come: it has read the places before this one, and the keys of this one that are
// below Key. The zero value is the start. Its JSON is a stored format.
type Position struct {
	// Table is the ID of the table. The rows of a table may be copied to another, whose places have other keys.
	Table  string `json:"table"`
	Root   int    `json:"root"`
	Depth  int    `json:"depth,omitzero"`
	Prefix uint64 `json:"prefix,omitzero"`
	Key    []byte `json:"key,omitzero"`
}

// At returns the position of a key in a place.
func At(table string, p shard.Place, key []byte) *Position {
	return &Position{Table: table, Root: p.Root, Depth: p.Depth, Prefix: p.Prefix, Key: key}
}

// After returns the position that follows all keys of a place, or nil if the table ends with it.
func After(t *shard.Table, p shard.Place) *Position {
	next := p.Prefix + 1<<(shard.MaxDepth-p.Depth) // it wraps to 0 at the end of a root
	if next != 0 {
		return At(t.ID, shard.Place{Root: p.Root, Depth: shard.MaxDepth - bits.TrailingZeros64(next), Prefix: next}, nil)
	}
	if p.Root+1 < t.Roots {
		return At(t.ID, shard.Place{Root: p.Root + 1}, nil)
	}
	return nil
}

// Place returns the place in which the walk is.
func (p Position) Place() shard.Place {
	return shard.Place{Root: p.Root, Depth: p.Depth, Prefix: p.Prefix}
}

// In reports whether a walk of a table can have this position.
func (p Position) In(t *shard.Table) bool {
	return p.Table == t.ID && p.Root >= 0 && p.Root < t.Roots && p.Depth >= 0 && p.Depth <= shard.MaxDepth && p.Prefix<<p.Depth == 0
}

// Percent returns how much of a table with so many roots lies in the places before the position.
func (p Position) Percent(roots int) int {
	ofRoot, _ := bits.Mul64(p.Prefix, 100)
	return (100*p.Root + int(ofRoot)) / roots
}
