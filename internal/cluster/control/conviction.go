package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Accuse brings a proof to a member of group 0. Its sender repeats it until the directory shows its effect.
// Builds without protocol.Convictions drop it.
type Accuse struct {
	Proof []byte // an encoded directory.LieProof
	Start directory.EpochStart
	// Sponsored says that the sender is a member of group 0 which has verified the proof, and asks the
	// others to state it under the sender's seat.
	Sponsored bool
}

// Tag implements Message.
func (*Accuse) Tag() uint8 { return 125 }

// Code implements codec.Value.
func (m *Accuse) Code(c *codec.Coder) {
	c.Bytes(&m.Proof, directory.MaxLieProof)
	m.Start.Code(c)
	c.Bools(&m.Sponsored)
}

// TagGetLieProof is the tag of a GetLieProof.
const TagGetLieProof = 91

// GetLieProof asks group 0 for the proof of a conviction. Unlike other operations it returns a
// LieProofAnswer. It also works as an unordered read.
type GetLieProof struct{ Conviction uint64 }

// Tag implements Op.
func (*GetLieProof) Tag() uint8 { return TagGetLieProof }

// Code implements codec.Value.
func (x *GetLieProof) Code(c *codec.Coder) { codec.Numbers(c, &x.Conviction) }

// LieProofAnswer answers a GetLieProof.
type LieProofAnswer struct {
	Denied bool   // the sender is not an operator
	Proof  []byte // an encoded directory.LieProof; nil if there is no such conviction
}

// Code implements codec.Value.
func (a *LieProofAnswer) Code(c *codec.Coder) {
	c.Bools(&a.Denied)
	c.Bytes(&a.Proof, directory.MaxLieProof)
}
