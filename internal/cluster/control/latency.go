package control

import "github.com/tagma-db/tagma/internal/base/codec"

// GetLatency asks any node for its Latency. Builds that support only protocol 2 drop it.
type GetLatency struct{}

// Tag implements Message.
func (*GetLatency) Tag() uint8 { return 90 }

// Code implements codec.Value.
func (*GetLatency) Code(*codec.Coder) {}

// Latency is a node's own, unverifiable account of how long it took to answer ordered
// requests in the last 30 to 60 seconds. The percentiles are 0 if there were none.
type Latency struct {
	P50Micros uint64      `json:"p50_us"`
	P90Micros uint64      `json:"p90_us"`
	P99Micros uint64      `json:"p99_us"`
	Spare     codec.Spare `json:"-"`
}

// Tag implements Message.
func (*Latency) Tag() uint8 { return 91 }

// Code implements codec.Value.
func (m *Latency) Code(c *codec.Coder) {
	codec.Numbers(c, &m.P50Micros, &m.P90Micros, &m.P99Micros)
	m.Spare.Code(c)
}
