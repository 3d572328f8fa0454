package control

import (
	"cmp"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// MaxUnfinished bounds Unfinished.List.
const MaxUnfinished = 1024

// GetUnfinished asks a member for the open transactions in its own state that involve a keyspace
// in some ranges. It needs no quorum, and only operators get an answer. Nodes of ac287e0 drop it.
type GetUnfinished struct{ Ranges directory.Ranges }

// Tag implements Message.
func (*GetUnfinished) Tag() uint8 { return 113 }

// Code implements codec.Value.
func (m *GetUnfinished) Code(c *codec.Coder) { m.Ranges.Code(c) }

// Unfinished is a member's own, unverifiable answer to GetUnfinished.
type Unfinished struct {
	List  []OpenTransaction // ordered by CompareOpen
	More  bool              // it may have others
	Spare codec.Spare
}

// OpenTransaction is one keyspace's record of a transaction that waits for another keyspace. It is
// not a named type, so that package node can return it.
type OpenTransaction = struct {
	ID        string `json:"id"`          // the start of its manifest's hash, in hexadecimal
	Deadline  int64  `json:"deadline_ms"` // Unix time; it began at most 10 s earlier
	Keyspace  string `json:"keyspace"`
	Awaited   string `json:"awaited"`
	Committed bool   `json:"committed"` // Keyspace has applied its part, and has not only prepared it
}

// CompareOpen puts the committed transactions first, and then the oldest.
func CompareOpen(a, b OpenTransaction) int {
	switch {
	case a.Committed && !b.Committed:
		return -1
	case b.Committed && !a.Committed:
		return 1
	}
	return cmp.Or(cmp.Compare(a.Deadline, b.Deadline), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Awaited, b.Awaited))
}

// Tag implements Message.
func (*Unfinished) Tag() uint8 { return 114 }

// Code implements codec.Value.
func (m *Unfinished) Code(c *codec.Coder) {
	codec.List(c, &m.List, MaxUnfinished, func(x *OpenTransaction, c *codec.Coder) {
		c.String(&x.ID, 2*len(wire.Digest{}))
		codec.Numbers(c, &x.Deadline)
		c.String(&x.Keyspace, message.MaxKeyspace)
		c.String(&x.Awaited, message.MaxKeyspace)
		c.Bools(&x.Committed)
	})
	c.Bools(&m.More)
	m.Spare.Code(c)
}
