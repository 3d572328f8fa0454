package control

import "github.com/tagma-db/tagma/internal/base/codec"

// GetUsage asks any node for its Usage. Builds that support only protocol 5 drop it.
type GetUsage struct{}

// Tag implements Message.
func (*GetUsage) Tag() uint8 { return 96 }

// Code implements codec.Value.
func (*GetUsage) Code(*codec.Coder) {}

// Usage is a node's own, unverifiable account of the resources that it has used since it started.
// The figures of its process include any other work of that process, and are 0 outside Linux.
type Usage struct {
	UptimeMillis uint64

	CPUMicros       uint64 // of the process, in user and system mode
	PeakMemoryBytes uint64 // the largest resident set that the process has had
	DiskWriteBytes  uint64 // of the process

	ReceivedBytes, SentBytes uint64 // on all links, without the headers of TLS, TCP and IP
	Spare                    codec.Spare
}

// Tag implements Message.
func (*Usage) Tag() uint8 { return 97 }

// Code implements codec.Value.
func (m *Usage) Code(c *codec.Coder) {
	codec.Numbers(c, &m.UptimeMillis, &m.CPUMicros, &m.PeakMemoryBytes, &m.DiskWriteBytes, &m.ReceivedBytes, &m.SentBytes)
	m.Spare.Code(c)
}
