package shape

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// Magic begins everything that is hashed or encoded for a tree.
const Magic = "TGT\x01"

// HeaderSize is the length of a header: magic, kind, level and count.
const HeaderSize = len(Magic) + 1 + 1 + 2

// The kind in a header ensures that no digest of one kind is valid as another.
const (
	KindEmpty = iota // the tree without rows
	KindLeaf
	KindInner
	KindItem // of a merkle.List
	KindPair
	KindList
	KindRow
	KindChild
)

// EmptyRoot is the digest of the tree without rows.
var EmptyRoot = wire.Digest(sha256.Sum256(Header(nil, KindEmpty, 0, 0)))

// Header appends a header to b.
func Header(b []byte, kind, level uint8, count int) []byte {
	return append(append(b, Magic...), kind, level, byte(count>>8), byte(count))
}

// NodeHeader appends the header of a node to b.
func NodeHeader(b []byte, level uint8, count int) []byte {
	return Header(b, KindLeaf+min(level, 1), level, count)
}

// Entry appends what is hashed for a row (key, digest and length of the value) or for a
// child (separator, digest and number of rows).
func Entry(b []byte, kind uint8, key []byte, digest *wire.Digest, number uint64) []byte {
	b = binary.BigEndian.AppendUint32(Header(b, kind, 0, 0), uint32(len(key)))
	return binary.BigEndian.AppendUint64(append(append(b, key...), digest[:]...), number)
}

// Pair returns the digest of two neighbours in a binary tree.
func Pair(left, right *wire.Digest) wire.Digest {
	var b [HeaderSize + 2*sha256.Size]byte
	return sha256.Sum256(append(append(Header(b[:0], KindPair, 0, 0), left[:]...), right[:]...))
}

// Fold returns the root of the binary tree over a non-empty list, which it overwrites.
// Joining neighbours level by level, and carrying an odd one up, gives the tree of RFC 6962.
func Fold(list []wire.Digest) wire.Digest {
	for n := len(list); n > 1; n = (n + 1) / 2 {
		for i := range n / 2 {
			list[i] = Pair(&list[2*i], &list[2*i+1])
		}
		if n%2 == 1 {
			list[n/2] = list[n-1]
		}
	}
	return list[0]
}

// Node returns the digest of a node whose entries fold to the given digest.
func Node(level uint8, count int, entries wire.Digest) wire.Digest {
	var b [HeaderSize + sha256.Size]byte
	return sha256.Sum256(append(NodeHeader(b[:0], level, count), entries[:]...))
}
