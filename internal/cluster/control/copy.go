package control

import "github.com/tagma-db/tagma/internal/base/codec"

// GetCopy asks any node for its Copy of the packet's group. Builds up to v0.6 drop it.
type GetCopy struct{}

// Tag implements Message.
func (*GetCopy) Tag() uint8 { return 98 }

// Code implements codec.Value.
func (*GetCopy) Code(*codec.Coder) {}

// Copy is a node's own, unverifiable account of its state transfer. It is zero if there is none.
type Copy struct {
	Bytes          uint64 // of the trees' leaves and of rows, also from before a restart
	TotalBytes     uint64 // an estimate; 0 if it is unknown, as when only differences are fetched
	BytesPerSecond uint64 // the recent rate
	SecondsLeft    uint64 // an estimate, with the time to catch up with later writes; 0 if it is unknown
	Spare          codec.Spare
}

// Tag implements Message.
func (*Copy) Tag() uint8 { return 99 }

// Code implements codec.Value.
func (m *Copy) Code(c *codec.Coder) {
	codec.Numbers(c, &m.Bytes, &m.TotalBytes, &m.BytesPerSecond, &m.SecondsLeft)
	m.Spare.Code(c)
}
