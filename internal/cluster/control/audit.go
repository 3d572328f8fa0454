package control

import "github.com/tagma-db/tagma/internal/base/codec"

// GetAudit asks any node for its Audit. Builds that support only protocol 3 drop it.
type GetAudit struct{}

// Tag implements Message.
func (*GetAudit) Tag() uint8 { return 92 }

// Code implements codec.Value.
func (*GetAudit) Code(*codec.Coder) {}

// Audit is a node's own, unverifiable account of its audit log.
type Audit struct {
	Enabled bool        `json:"enabled"`
	Reads   bool        `json:"reads"`   // it also records unordered reads
	Blocked bool        `json:"blocked"` // the file does not accept writes now
	Dropped uint64      `json:"dropped"` // operations that found the queue full since the node started
	Spare   codec.Spare `json:"-"`
}

// Tag implements Message.
func (*Audit) Tag() uint8 { return 93 }

// Code implements codec.Value.
func (m *Audit) Code(c *codec.Coder) {
	c.Bools(&m.Enabled, &m.Reads, &m.Blocked)
	codec.Numbers(c, &m.Dropped)
	m.Spare.Code(c)
}
