package host

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/auth"
)

// sharedVerifier remembers the latest valid signatures, so that the hosts of a squad do not
// each verify the same one.
type sharedVerifier struct {
	valid [8]struct {
		key                  auth.PublicKey
		statement, signature []byte
	}
	next int
}

// Verify implements auth.Verifier.
func (v *sharedVerifier) Verify(key auth.PublicKey, statement, signature []byte) bool {
	for _, x := range v.valid {
		if x.signature != nil && x.key == key && bytes.Equal(x.signature, signature) && bytes.Equal(x.statement, statement) {
			return true
		}
	}
	if !(auth.Ed25519{}).Verify(key, statement, signature) {
		return false
	}
	x := &v.valid[v.next]
	x.key, x.statement, x.signature = key, append(x.statement[:0], statement...), append(x.signature[:0], signature...)
	v.next = (v.next + 1) % len(v.valid)
	return true
}
