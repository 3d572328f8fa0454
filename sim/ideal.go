package sim

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

type ideal = idealsig.Verifier

// signerOf makes the keys of identity id of one run: ideal ones or real ones.
func signerOf(seed uint64, id string, real bool) auth.Signer {
	secret := sha256.Sum256(binary.BigEndian.AppendUint64([]byte("tagma sim key "+id), seed))
	if real {
		return auth.NewSigner(ed25519.NewKeyFromSeed(secret[:]))
	}
	return idealsig.Signer{Key: auth.PublicKey(secret)}
}

func verifierOf(real bool) auth.Verifier {
	if real {
		return verified{}
	}
	return ideal{}
}

// verified is Ed25519 for all replicas of one run: what one of them has verified
// the others need not compute again.
type verified map[[sha256.Size]byte]bool

// Verify implements auth.Verifier.
func (v verified) Verify(key auth.PublicKey, statement, signature []byte) bool {
	if len(signature) != auth.SignatureSize {
		return false
	}
	h := sha256.New()
	h.Write(key[:])
	h.Write(signature)
	h.Write(statement)
	about := [sha256.Size]byte(h.Sum(nil))
	ok, known := v[about]
	if !known {
		ok = auth.Ed25519{}.Verify(key, statement, signature)
		v[about] = ok
	}
	return ok
}
