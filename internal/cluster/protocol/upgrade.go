package protocol

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// The range of versions that this build can execute.
const (
	Oldest = 1
	V2     = 2
	V3     = 3
	V4     = 4
	V5     = 5
	V6     = 6
	V7     = 7
	V8     = 8
	V9     = 9
	Newest = V9
)

// OldestServed is the oldest version of a cluster that nodes serve. The versions before it are
// executed only to replay a log, to catch up, or to check a receipt.
const OldestServed = V8

// Fingerprint1 is the fingerprint of version 1 in hexadecimal, as commit 64d84da
// computes it. Data directories record the fingerprints of later versions.
const Fingerprint1 = "181d3d994a6fce659c4c6401b6db39e2357be8beaa772171dea142abc485f898"

// ErrOtherVersion means that a data directory or a group's certified state needs
// another build than this one.
var ErrOtherVersion = errors.New("the data was written by another version of Tagma")

// Frame kinds of the two signed statements. They differ from every other signed
// kind, so that no signature is valid in two places.
const (
	kindOrder   = 0x82
	kindConsent = 0x83
)

// orderSize is the length of a signed order: version, fingerprint and operator key.
const orderSize = wire.SignedOverhead + 2 + 32 + 32

// Group is one epoch of a group. Orders and consents are valid only there.
type Group struct {
	Cluster   wire.Digest
	ID        uint64
	Epoch     uint64
	Members   []auth.PublicKey // by replica
	Operators []auth.PublicKey // in any order
}

// Upgrade is what an operator orders and every member consents to.
type Upgrade struct {
	Version int
	// Fingerprint identifies the results that a build computes at Version; see
	// package fingerprint.
	Fingerprint wire.Digest
	// Machine is 0, or a version of the machine's logic above 1. That is then what the
	// upgrade enables, and Version is already in force.
	Machine int
}

// Subject names what the upgrade enables.
func (u Upgrade) Subject() string {
	if u.Machine != 0 {
		return fmt.Sprintf("machine version %d", u.Machine)
	}
	return fmt.Sprintf("protocol version %d", u.Version)
}

// Number identifies an upgrade among those of a cluster, and rises with each. It is the
// Version of those that came before machines had versions.
func (u Upgrade) Number() uint64 {
	first := MachineVersions.Since()
	return uint64(min(u.Version, first)) + uint64(max(0, u.Version-first))<<16 + uint64(u.Machine)
}

func (g Group) header(kind uint8) wire.Header {
	return wire.Header{Kind: kind, Cluster: g.Cluster, Group: g.ID, Epoch: g.Epoch, Author: wire.NoAuthor}
}

func (u Upgrade) body(signer auth.PublicKey) []byte {
	var w wire.Writer
	w.U16(uint16(u.Version))
	w.Raw(u.Fingerprint[:])
	w.Raw(signer[:])
	if u.Machine != 0 {
		w.U16(uint16(u.Machine))
	}
	return w.B
}

// Order returns the operator's signed order to prepare for u.
func (g Group) Order(u Upgrade, operator auth.Signer) []byte {
	return wire.EncodeSigned(g.header(kindOrder), u.body(operator.Public()), operator.Sign).Raw()
}

// OpenOrder verifies an order. The error is wire.ErrMalformed if the bytes are
// not an order at all.
func (g Group) OpenOrder(order []byte, v auth.Verifier) (Upgrade, error) {
	if len(order) != orderSize {
		return Upgrade{}, wire.ErrMalformed
	}
	f, err := wire.Decode(order)
	if err != nil || f.Kind != kindOrder || f.Signature == nil {
		return Upgrade{}, wire.ErrMalformed
	}
	r := wire.NewReader(f.Body)
	u := Upgrade{Version: int(r.U16()), Fingerprint: r.Digest()}
	operator := auth.PublicKey(r.Digest())
	switch {
	case f.Header != g.header(kindOrder):
		return Upgrade{}, errors.New("the order is for another cluster, group or epoch")
	case !slices.Contains(g.Operators, operator) || !v.Verify(operator, f.Statement(), f.Signature):
		return Upgrade{}, errors.New("the order is not signed by an operator of this cluster")
	case u.Version != V2:
		return Upgrade{}, fmt.Errorf("one operator's order cannot enable protocol version %d", u.Version)
	}
	return u, nil
}

func (g Group) consentStatement(u Upgrade, member auth.PublicKey) []byte {
	return wire.Encode(g.header(kindConsent), u.body(member)).Statement()
}

// Consent returns a member's signature under u. The member must first have
// made sure that no older build can start on its data directory.
func (g Group) Consent(u Upgrade, member auth.Signer) []byte {
	return member.Sign(g.consentStatement(u, member.Public()))
}

// VerifyConsent reports whether consent is the given replica's signature under u.
func (g Group) VerifyConsent(u Upgrade, replica int, consent []byte, v auth.Verifier) bool {
	member := g.Members[replica]
	return v.Verify(member, g.consentStatement(u, member), consent)
}

// Enable returns the operation that raises the version: the order, followed by
// the consent of every member in replica order.
func Enable(order []byte, consents [][]byte) []byte {
	return slices.Concat(order, slices.Concat(consents...))
}

// OpenEnable reports whether op is a valid Enable, and returns its upgrade.
func (g Group) OpenEnable(op []byte, v auth.Verifier) (Upgrade, bool) {
	if len(op) != orderSize+len(g.Members)*auth.SignatureSize {
		return Upgrade{}, false
	}
	r := wire.NewReader(op)
	u, err := g.OpenOrder(r.Raw(orderSize), v)
	if err != nil {
		return Upgrade{}, false
	}
	for replica := range g.Members {
		if !g.VerifyConsent(u, replica, r.Raw(auth.SignatureSize), v) {
			return Upgrade{}, false
		}
	}
	return u, true
}
