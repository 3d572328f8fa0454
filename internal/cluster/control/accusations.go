package control

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// MaxAccusations bounds the nodes against which one node keeps an Accusation.
const MaxAccusations = 64

// GetAccusations asks any node for its Accusations. Builds that support only protocol 5 drop it.
type GetAccusations struct{}

// Tag implements Message.
func (*GetAccusations) Tag() uint8 { return 120 }

// Code implements codec.Value.
func (*GetAccusations) Code(*codec.Coder) {}

// Accusations is what a node keeps against nodes that no operator has dealt with yet.
type Accusations struct {
	List  []Accusation // by ascending node; at most MaxAccusations
	Spare codec.Spare
}

// Tag implements Message.
func (*Accusations) Tag() uint8 { return 121 }

// Code implements codec.Value.
func (m *Accusations) Code(c *codec.Coder) {
	codec.List(c, &m.List, MaxAccusations, (*Accusation).Code)
	m.Spare.Code(c)
}

// Accusation says that its holder has verified signed evidence against a node.
type Accusation struct {
	Node         int
	Group, Epoch uint64
	Seat         int
	Charge       message.Charge
	ID           wire.Digest
	Late         bool   // the holder knew by then that the key was retired, so it does not vouch for the item
	Time         int64  // Unix milliseconds, by the holder's clock
	Proof        []byte // the encoded item; empty if the holder had no space for it, or does not show it

	// The node's row in one version of the directory, up to which no operator had replaced it.
	Version  uint64
	Key      auth.PublicKey
	Renewals int64
}

// Code implements codec.Value.
func (a *Accusation) Code(c *codec.Coder) {
	codec.Numbers(c, &a.Node, &a.Seat)
	codec.Numbers(c, &a.Group, &a.Epoch, &a.Version)
	codec.Enum(c, &a.Charge, message.ChargeJunk)
	c.Require(a.Charge.Signed() && a.Seat >= 0 && a.Seat < quorum.MaxN)
	c.Bools(&a.Late)
	codec.Hash(&a.ID, c)
	codec.Hash(&a.Key, c)
	codec.Numbers(c, &a.Time, &a.Renewals)
	c.Bytes(&a.Proof, message.MaxEvidence)
}

// Ended reports whether a directory shows that operators have removed the node or given it a new key.
func (a *Accusation) Ended(s *directory.Snapshot) bool {
	n := s.Node(a.Node)
	if n == nil || s.Version <= a.Version {
		return false
	}
	return n.State == directory.Removed || s.ReplacedAfter(a.Node, a.Version) || n.ReplacedSince(a.Key, a.Renewals)
}
