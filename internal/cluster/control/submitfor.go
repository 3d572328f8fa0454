package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// SubmitFor asks a member of group 0 to submit an operator's signed proposal in a request of its own.
// Before protocol 5, an operator whose key is in an SSH agent cannot sign a request of that length.
// It has no answer, because the directory shows the result. It is sent only to nodes that support protocol 5.
type SubmitFor struct {
	Op []byte // an encoded Submit or Enable
}

// Tag implements Message.
func (*SubmitFor) Tag() uint8 { return 150 }

// Code implements codec.Value.
func (m *SubmitFor) Code(c *codec.Coder) { c.Bytes(&m.Op, message.MaxOperation) }
