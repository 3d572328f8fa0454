package placement

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Kinds in the tags of a change's two signatures: above those of messages, so that no
// signature is valid in two places.
const (
	kindChange = 0x80
	kindOwned  = 0x81
)

// Change is a configuration that somebody wants next.
type Change struct {
	Next  *Configuration
	By    auth.PublicKey // who signed it
	Owner auth.PublicKey // a key in Next whose holder signed it as well; zero if there is none
}

// Sign makes the operation that asks for a configuration. A member that puts a new key
// in the place of its own signs with that too, as owner: else it could take the key of
// somebody else. An operator's change needs none (nil).
func Sign(cluster wire.Digest, next *Configuration, s, owner auth.Signer) []byte {
	by, raw := s.Public(), next.Encode()
	w := wire.Writer{}
	w.Raw(by[:])
	if owner == nil {
		w.Raw(make([]byte, ownerSize))
	} else {
		key := owner.Public()
		w.Raw(key[:])
		w.Raw(owner.Sign(owned(cluster, next, by)))
	}
	w.Raw(raw)
	return wire.EncodeSigned(header(cluster, next), w.B, s.Sign).Raw()
}

// ownerSize is the size of an owner's key and signature.
const ownerSize = len(auth.PublicKey{}) + auth.SignatureSize

// owned is what the holder of a new key signs: who may put it into which configuration.
func owned(cluster wire.Digest, next *Configuration, by auth.PublicKey) []byte {
	h := header(cluster, next)
	h.Kind = kindOwned
	return wire.Encode(h, append(by[:], next.Encode()...)).Statement()
}

func header(cluster wire.Digest, next *Configuration) wire.Header {
	return wire.Header{Kind: kindChange, Cluster: cluster, Epoch: next.Epoch, Author: wire.NoAuthor}
}

// Open reads an operation that Sign made, and checks its signatures.
func Open(cluster wire.Digest, op []byte, v auth.Verifier) (*Change, error) {
	f, err := wire.Decode(op)
	if err != nil {
		return nil, err
	}
	if f.SharesSignature() { // the error is a replicated result, and earlier releases cannot decode such a frame
		return nil, wire.ErrMalformed
	}
	c := &Change{}
	if len(f.Body) < len(c.By)+ownerSize || f.Signature == nil {
		return nil, wire.ErrMalformed
	}
	rest := f.Body[copy(c.By[:], f.Body):]
	signature := rest[copy(c.Owner[:], rest):ownerSize]
	if c.Next, err = decode(rest[ownerSize:], codec.IsPortable); err != nil {
		return nil, err
	}
	if f.Header != header(cluster, c.Next) {
		return nil, errors.New("a change for another cluster")
	}
	if !v.Verify(c.By, f.Statement(), f.Signature) {
		return nil, errors.New("the change's signature does not verify")
	}
	if bytes.Equal(rest[:ownerSize], make([]byte, ownerSize)) {
		return c, nil
	}
	if !v.Verify(c.Owner, owned(cluster, c.Next, c.By), signature) {
		return nil, errors.New("who signed the change does not hold the new key")
	}
	return c, nil
}

// Rules say who may change the members.
type Rules struct {
	Operators []auth.PublicKey // any change
	Renewal   bool             // a member may put a new key in the place of its own
}

// Operator reports whether key may change any member.
func (r *Rules) Operator(key auth.PublicKey) bool { return slices.Contains(r.Operators, key) }

// Judge says why a change of old is not allowed; nil if it is.
func (r *Rules) Judge(old *Configuration, c *Change) error {
	next := c.Next
	if err := next.Follows(old); err != nil {
		return err
	}
	ids := old.replaced(next)
	if most := max(1, quorum.Size(len(old.Nodes)).F()); len(ids) > most || len(ids) == len(old.Nodes) {
		return fmt.Errorf("it replaces %d members at once, allowed are %d, and one that stays", len(ids), most)
	}
	if r.Operator(c.By) {
		return nil
	}
	if r.Renewal && len(ids) == 1 && old.Nodes[ids[0]].Key == c.By && others(old, next, ids[0]) {
		if next.Nodes[ids[0]].Key != c.Owner {
			return errors.New("the new key has not signed it")
		}
		return nil
	}
	return errors.New("who signed it is no operator of this cluster")
}

// others reports whether all but one node are as they were.
func others(old, next *Configuration, id int) bool {
	for i := range old.Nodes {
		if i != id && old.Nodes[i] != next.Nodes[i] {
			return false
		}
	}
	return true
}

// Result is the result of a change's operation: done, or why not.
func Result(refusal error) []byte {
	if refusal == nil {
		return []byte{1}
	}
	return append([]byte{0}, refusal.Error()...)
}

// ParseResult reads what Result wrote; the error says why the change was refused.
func ParseResult(b []byte) error {
	if len(b) == 1 && b[0] == 1 {
		return nil
	}
	if len(b) < 2 || b[0] != 0 {
		return wire.ErrMalformed
	}
	return errors.New(string(b[1:]))
}
