package pbft

import (
	"crypto/sha512"

	"github.com/tagma-db/tagma/internal/base/auth"
)

// hashSigner signs with a hash of its public key and the statement.
type hashSigner auth.PublicKey

func (s hashSigner) Public() auth.PublicKey { return auth.PublicKey(s) }

func (s hashSigner) Sign(statement []byte) []byte {
	sum := sha512.Sum512(append(s[:], statement...))
	return sum[:]
}

// newUnverifiedWorld is newWorld for long runs that step replicas without an Opener.
// Nothing verifies their signatures, and Ed25519 would take most of their time.
func newUnverifiedWorld(n int) *world {
	w := newWorld(n)
	w.client = hashSigner(w.client.Public())
	for i, s := range w.signers {
		w.signers[i] = hashSigner(s.Public())
	}
	return w
}
