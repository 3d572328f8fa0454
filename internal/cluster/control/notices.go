package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// MaxNotices bounds the notices in one message or operation.
const MaxNotices = 1024

// Notices carries what keyspaces say about transactions, from a member of their group to a member
// of the packet's group (docs/internals/protocol/transactions.md).
type Notices struct {
	Sender uint64 // the group that serves each notice's From
	Repeat bool   // the sender has waited for a while, and wants answers
	Urgent bool   // clients of the sender have lately met locks
	List   []twophase.Notice
	Spare  codec.Spare
}

// Tag implements Message.
func (*Notices) Tag() uint8 { return 110 }

// Code implements codec.Value.
func (m *Notices) Code(c *codec.Coder) {
	codec.Numbers(c, &m.Sender)
	c.Bools(&m.Repeat, &m.Urgent)
	codec.List(c, &m.List, MaxNotices, (*twophase.Notice).Code)
	m.Spare.Code(c)
}

// TagNotify is the tag of a Notify, which gets no reply.
const TagNotify = 110

// Notify is a member's statement that f+1 members of the sender's group have sent each notice.
// An empty one only makes an idle group order a slot, so that its agreed time passes a deadline.
type Notify struct {
	List  []twophase.Notice
	Spare codec.Spare
}

// Tag implements Op.
func (*Notify) Tag() uint8 { return TagNotify }

// Code implements codec.Value.
func (m *Notify) Code(c *codec.Coder) {
	codec.List(c, &m.List, MaxNotices, (*twophase.Notice).Code)
	m.Spare.Code(c)
}
