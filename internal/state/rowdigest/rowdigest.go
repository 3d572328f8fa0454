package rowdigest

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// HeadBytes is the length of a Head.
const HeadBytes = 14

// Head is what a row has before its key.
type Head [HeadBytes]byte

// Row describes the row that holds a long value.
type Row struct {
	Head   Head
	Digest wire.Digest
}

// Of returns the digest of the row with a head, a key and a value.
func Of(head Head, key, value []byte) (digest wire.Digest) {
	var start [HeadBytes + 4]byte
	h := sha256.New()
	h.Write(binary.BigEndian.AppendUint32(append(start[:0], head[:]...), uint32(len(key))))
	h.Write(key)
	h.Write(value)
	h.Sum(digest[:0])
	return digest
}

// Sum returns the digest of an outline, which is the complement of its SHA-256. Plain digests are
// compared with it, so a liar could otherwise pass the outline itself off as an event or a result.
func Sum(outline []byte) wire.Digest {
	digest := sha256.Sum256(outline)
	for i := range digest {
		digest[i] = ^digest[i]
	}
	return digest
}

// Rows are rows that know the digests of their values.
type Rows interface {
	// Digest returns the SHA-256 and the length of a row's value. It costs what reading the row does.
	Digest(key []byte) (digest wire.Digest, length int, ok bool)
}
