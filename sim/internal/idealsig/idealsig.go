package idealsig

import (
	"encoding/binary"
	"math/bits"

	"github.com/tagma-db/tagma/internal/base/auth"
)

// Verifier checks the signatures of a Signer.
type Verifier struct{}

// Signer signs for one key.
type Signer struct{ Key auth.PublicKey }

// Public implements auth.Signer.
func (s Signer) Public() auth.PublicKey { return s.Key }

// Sign implements auth.Signer.
func (s Signer) Sign(statement []byte) []byte {
	out := make([]byte, auth.SignatureSize)
	binary.BigEndian.PutUint64(out, keyed(s.Key, statement))
	return out
}

// Verify implements auth.Verifier.
func (Verifier) Verify(key auth.PublicKey, statement, signature []byte) bool {
	if len(signature) != auth.SignatureSize || binary.BigEndian.Uint64(signature) != keyed(key, statement) {
		return false
	}
	for _, b := range signature[8:] {
		if b != 0 {
			return false
		}
	}
	return true
}

// SignsFor reports whether the signatures of one key are valid for another. Only a key's
// first eight bytes count, so a liar that alters the rest of its own can sign for the result.
func SignsFor(own, other auth.PublicKey) bool { return keyed(own, nil) == keyed(other, nil) }

func keyed(key auth.PublicKey, statement []byte) uint64 {
	const odd = 0x9e3779b97f4a7c15
	h := binary.BigEndian.Uint64(key[:]) ^ uint64(len(statement))*odd
	for len(statement) >= 8 {
		hi, lo := bits.Mul64(h^binary.BigEndian.Uint64(statement), odd)
		h = hi ^ bits.RotateLeft64(lo, 23)
		statement = statement[8:]
	}
	for _, b := range statement {
		hi, lo := bits.Mul64(h^uint64(b), odd)
		h = hi ^ bits.RotateLeft64(lo, 23)
	}
	return h
}
