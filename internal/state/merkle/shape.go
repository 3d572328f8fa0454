package merkle

import "github.com/tagma-db/tagma/internal/state/shape"

// The bounds of a node's shape. They decide roots: to change one is to change
// the protocol version.
const (
	// MaxKey is the longest key, in bytes.
	MaxKey = shape.MaxKey

	maxEntries = shape.MaxEntries
	minEntries = shape.MinEntries
	entrySize  = shape.EntrySize
	maxWeight  = shape.MaxWeight

	// MaxNode bounds the encoding of a node, in bytes: it has fewer than
	// 2*minEntries entries, or weighs at most maxWeight, which is less.
	MaxNode = headerSize + (2*minEntries-1)*(2+entrySize+MaxKey)

	maxLevel = shape.MaxLevel
	maxRows  = 1 << 62
)
