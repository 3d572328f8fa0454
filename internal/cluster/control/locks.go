package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// MaxLocks bounds Locks.List.
const MaxLocks = 32

// GetLocks asks a member for the Locks in its own state, which needs no quorum.
type GetLocks struct{}

// Tag implements Message.
func (*GetLocks) Tag() uint8 { return 111 }

// Code implements codec.Value.
func (*GetLocks) Code(*codec.Coder) {}

// Locks is a member's own, unverifiable account of what its group's transactions wait for.
type Locks struct {
	List  []Lock // oldest first, in the keyspaces that the asker may read
	Spare codec.Spare
}

// Lock is the oldest transaction that holds locks in one keyspace and waits for another.
type Lock struct {
	Keyspace     string `json:"keyspace"`
	Awaited      string `json:"awaited"` // empty: the asker may not read it
	AwaitedGroup uint64 `json:"awaited_group"`
	AgeMillis    int64  `json:"age_ms"`
}

// Tag implements Message.
func (*Locks) Tag() uint8 { return 112 }

// Code implements codec.Value.
func (m *Locks) Code(c *codec.Coder) {
	codec.List(c, &m.List, MaxLocks, func(l *Lock, c *codec.Coder) {
		c.String(&l.Keyspace, message.MaxKeyspace)
		c.String(&l.Awaited, message.MaxKeyspace)
		codec.Numbers(c, &l.AwaitedGroup)
		codec.Numbers(c, &l.AgeMillis)
		c.Require(l.AgeMillis >= 0)
	})
	m.Spare.Code(c)
}
