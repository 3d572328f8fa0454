package control

import (
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Kinds of the signed statements below. No frame has them.
const (
	kindForward = 0x91
	kindAnswer  = 0x92
)

// MaxForwarded bounds a frame inside a Forward or a SignedAnswer.
const MaxForwarded = wire.MaxFrame - 512

// Forward carries a client's request, watch, probe or GetVitals to a coordinator, and from there to
// the members of the packet's group. The client's signature stands in for its link, and
// allows only the named coordinator to see the answers.
type Forward struct {
	Client, Coordinator auth.PublicKey
	Frame               []byte
	Signature           []byte
	Delegation          *auth.Delegation // from protocol 5 on, if a temporary key has signed for Client
}

func (*Forward) Tag() uint8 { return 32 }

func (m *Forward) Code(c *codec.Coder) {
	codec.Hash(&m.Client, c)
	codec.Hash(&m.Coordinator, c)
	c.Bytes(&m.Frame, MaxForwarded)
	c.Bytes(&m.Signature, auth.SignatureSize)
	if !c.Optional(m.Delegation != nil) {
		return
	}
	var raw []byte
	if !c.Reading() {
		raw = m.Delegation.Encode()
	}
	c.Bytes(&raw, auth.DelegationSize)
	if c.Reading() {
		var err error
		m.Delegation, err = auth.DecodeDelegation(raw)
		c.Require(err == nil)
	}
}

// NewForward signs a frame for one coordinator.
func NewForward(client auth.Signer, coordinator auth.PublicKey, f *wire.Frame) *Forward {
	signer, d := auth.RequestSigner(client, f.Cluster)
	return &Forward{client.Public(), coordinator, f.Raw(), signer.Sign(statement(kindForward, coordinator, wire.Digest{}, f)), d}
}

// Open returns the frame if the client or its temporary key has signed it, and otherwise nil.
// The caller must check that a delegation is an operator's, and in force.
func (m *Forward) Open(v auth.Verifier) *wire.Frame {
	f, err := wire.Decode(m.Frame)
	if err != nil {
		return nil
	}
	signer := m.Client
	if d := m.Delegation; d != nil {
		if !d.SignedBy(v, f.Cluster, m.Client) {
			return nil
		}
		signer = d.Key
	}
	if !v.Verify(signer, statement(kindForward, m.Coordinator, wire.Digest{}, f), m.Signature) {
		return nil
	}
	return f
}

// SignedAnswer carries a member's answer to a Forward back through the coordinator.
// The frame's header names the cluster, group, epoch and seat.
type SignedAnswer struct {
	Client, Member auth.PublicKey
	Question       wire.Digest // of the forwarded frame
	Frame          []byte
	Signature      []byte
}

func (*SignedAnswer) Tag() uint8 { return 33 }

func (m *SignedAnswer) Code(c *codec.Coder) {
	codec.Hash(&m.Client, c)
	codec.Hash(&m.Member, c)
	codec.Hash(&m.Question, c)
	c.Bytes(&m.Frame, MaxForwarded)
	c.Bytes(&m.Signature, auth.SignatureSize)
}

// SignAnswer signs a frame as the answer to one question of one client.
func SignAnswer(member auth.Signer, client auth.PublicKey, question wire.Digest, f *wire.Frame) *SignedAnswer {
	return &SignedAnswer{client, member.Public(), question, f.Raw(), member.Sign(statement(kindAnswer, client, question, f))}
}

// Open returns the frame if the member has signed it, and otherwise nil.
func (m *SignedAnswer) Open(v auth.Verifier) *wire.Frame {
	f, err := wire.Decode(m.Frame)
	if err != nil || !v.Verify(m.Member, statement(kindAnswer, m.Client, m.Question, f), m.Signature) {
		return nil
	}
	return f
}

func statement(kind uint8, recipient auth.PublicKey, question wire.Digest, f *wire.Frame) []byte {
	digest := sha256.Sum256(f.Raw())
	return wire.Encode(wire.Header{Kind: kind, Cluster: f.Cluster, Author: wire.NoAuthor}, slices.Concat(recipient[:], question[:], digest[:])).Statement()
}
