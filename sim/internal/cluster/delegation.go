package cluster

import (
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// cardKey is an operator's key on a smart card. From protocol 5 on, a temporary key signs its requests.
type cardKey struct {
	auth.Signer
	w *world
}

// requestKey returns the signer of an operator's requests. In half of all runs the key is on a card.
func (w *world) requestKey(operator auth.Signer) auth.Signer {
	if w.seed%2 == 0 {
		return operator
	}
	return cardKey{operator, w}
}

// Delegate implements auth.Delegator.
func (k cardKey) Delegate(cluster wire.Digest) (auth.Signer, *auth.Delegation) {
	if !protocol.Has(k.w.truth.dir.Protocol(), protocol.DelegatedRequests) {
		return nil, nil
	}
	k.w.Coverage["delegated requests"]++
	temporary := temporaryKeyOf(k)
	return temporary, auth.Delegate(k.Signer, cluster, temporary.Public(), startWall+k.w.now+auth.MaxDelegationMillis/2)
}

func temporaryKeyOf(s auth.Signer) auth.Signer {
	key := s.Public()
	return idealsig.Signer{Key: sha256.Sum256(key[:])}
}
