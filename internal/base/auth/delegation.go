package auth

import "github.com/tagma-db/tagma/internal/base/wire"

// Delegation lets a temporary key act for an operator in one cluster, until a given time.
//
// An operator's key may be on a smart card, which signs only short messages and asks a person to
// confirm each one. Such a key cannot sign every TLS handshake and every request. A command
// therefore generates a key in memory, has the operator's key sign one Delegation for it, and then
// attaches that to whatever the temporary key signs. For example, `tagma status` asks the card
// once, however many nodes and groups it then talks to.
//
// The temporary key has no rights of its own. Its connections and requests count as the operator's,
// so they stop working when the operator is removed. It cannot sign a proposal or another Delegation.
type Delegation struct {
	Key       PublicKey // the temporary key
	Expires   int64     // milliseconds since 1970
	Signature [SignatureSize]byte
}

const (
	// DelegationSize is the length of an encoded Delegation in bytes.
	DelegationSize = len(PublicKey{}) + 8 + SignatureSize
	// MaxDelegationMillis is the longest time for which a Delegation is in force before it expires.
	MaxDelegationMillis = 24 * 60 * 60 * 1000

	// kindDelegation differs from every other signed kind, so that no signature is valid in two places.
	kindDelegation = 0x87
)

// Delegate signs a Delegation.
func Delegate(operator Signer, cluster wire.Digest, to PublicKey, expires int64) *Delegation {
	d := &Delegation{Key: to, Expires: expires}
	copy(d.Signature[:], operator.Sign(d.Statement(cluster, operator.Public())))
	return d
}

// Statement returns the bytes that the operator signs.
func (d *Delegation) Statement(cluster wire.Digest, operator PublicKey) []byte {
	var w wire.Writer
	w.Raw(operator[:])
	w.Raw(d.Key[:])
	w.I64(d.Expires)
	return wire.Encode(wire.Header{Kind: kindDelegation, Cluster: cluster, Author: wire.NoAuthor}, w.B).Statement()
}

// SignedBy reports whether a key has signed the delegation for a cluster. The caller must also
// check InForce, and that the key is an operator's.
func (d *Delegation) SignedBy(v Verifier, cluster wire.Digest, operator PublicKey) bool {
	return v.Verify(operator, d.Statement(cluster, operator), d.Signature[:])
}

// InForce reports whether the delegation may be used at a time, in milliseconds since 1970.
func (d *Delegation) InForce(now int64) bool {
	return now <= d.Expires && d.Expires <= now+MaxDelegationMillis
}

// Encode returns DelegationSize bytes.
func (d *Delegation) Encode() []byte {
	var w wire.Writer
	w.Raw(d.Key[:])
	w.I64(d.Expires)
	w.Raw(d.Signature[:])
	return w.B
}

// DecodeDelegation is the inverse of Encode. The error is wire.ErrMalformed.
func DecodeDelegation(raw []byte) (*Delegation, error) {
	r := wire.NewReader(raw)
	d := &Delegation{Key: PublicKey(r.Digest()), Expires: r.I64()}
	copy(d.Signature[:], r.Raw(SignatureSize))
	if err := r.Done(); err != nil {
		return nil, err
	}
	return d, nil
}

// Delegator is a Signer that may have a temporary key sign its requests.
type Delegator interface {
	Signer
	// Delegate returns the temporary key for a cluster with its Delegation, or nil for both.
	Delegate(cluster wire.Digest) (Signer, *Delegation)
}

// RequestSigner returns who signs the requests of s in a cluster. Without a Delegation, that is s itself.
func RequestSigner(s Signer, cluster wire.Digest) (Signer, *Delegation) {
	if delegator, ok := s.(Delegator); ok {
		if temporary, d := delegator.Delegate(cluster); d != nil {
			return temporary, d
		}
	}
	return s, nil
}
