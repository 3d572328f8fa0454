package control

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
)

// GetUnreached has a member probe the other members of the packet's group. It answers at once, from
// its earlier probes, so the sender repeats the question. Builds without protocol.LinkReports drop it.
type GetUnreached struct {
	WithinMillis uint64 // the age of the oldest probe that counts
}

// Tag implements Message.
func (*GetUnreached) Tag() uint8 { return 86 }

// Code implements codec.Value.
func (m *GetUnreached) Code(c *codec.Coder) { codec.Numbers(c, &m.WithinMillis) }

// Unreached is a member's own, unverifiable account of who has answered none of those probes.
type Unreached struct {
	Members []auth.PublicKey // by seat; at most quorum.MaxN
}

// Tag implements Message.
func (*Unreached) Tag() uint8 { return 87 }

// Code implements codec.Value.
func (m *Unreached) Code(c *codec.Coder) { codec.List(c, &m.Members, quorum.MaxN, codec.Hash) }
