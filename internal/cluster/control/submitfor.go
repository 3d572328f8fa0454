package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// SubmitFor is no longer sent, and nodes ignore it. Its encoding is part of the transcripts, and its tag stays reserved.
type SubmitFor struct {
	Op []byte // an encoded Submit or Enable
}

// Tag implements Message.
func (*SubmitFor) Tag() uint8 { return 150 }

// Code implements codec.Value.
func (m *SubmitFor) Code(c *codec.Coder) { c.Bytes(&m.Op, message.MaxOperation) }
