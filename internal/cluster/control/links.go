package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// GetLinks asks any node for its Links. Builds that support only protocol 2 drop it.
type GetLinks struct{}

// Tag implements Message.
func (*GetLinks) Tag() uint8 { return 58 }

// Code implements codec.Value.
func (*GetLinks) Code(*codec.Coder) {}

// Values of PeerTraffic.Peer that are no node ID.
const (
	Clients    = -2 // all clients and operators
	OtherNodes = -1 // all nodes that share no group with this one
)

// MaxPeers bounds Links.Peers.
const MaxPeers = directory.MaxSeats*quorum.MaxN + 2

// Links is a node's own, unverifiable account of its network traffic.
type Links struct {
	UptimeMillis int64 `json:"uptime_ms"`
	// CPUDelayMillis is how long a write may take only because the node waits for the CPU.
	// Its links then look slow too.
	CPUDelayMillis uint64        `json:"cpu_delay_ms"`
	Peers          []PeerTraffic `json:"peers"` // ascending
	Spare          codec.Spare   `json:"-"`
}

// PeerTraffic sums up the connections to one peer.
type PeerTraffic struct {
	Peer               int    `json:"peer"`
	Out                Flow   `json:"out"`
	In                 Flow   `json:"in"`
	RetransmittedBytes uint64 `json:"retransmitted_bytes"`
	DroppedFrames      uint64 `json:"dropped_frames"`
	QueuedBytes        uint64 `json:"queued_bytes"`
}

// Flow is one direction of them; see transport.Direction. The times are those of the worst connection.
type Flow struct {
	Bytes      uint64 `json:"bytes"`
	BusyMicros uint64 `json:"busy_us"`
	WaitMicros uint64 `json:"wait_us"`
}

// Tag implements Message.
func (*Links) Tag() uint8 { return 59 }

// Code implements codec.Value.
func (m *Links) Code(c *codec.Coder) {
	codec.Numbers(c, &m.UptimeMillis)
	codec.Numbers(c, &m.CPUDelayMillis)
	codec.List(c, &m.Peers, MaxPeers, func(t *PeerTraffic, c *codec.Coder) {
		codec.Numbers(c, &t.Peer)
		c.Require(t.Peer >= Clients)
		codec.Numbers(c, &t.Out.Bytes, &t.Out.BusyMicros, &t.Out.WaitMicros, &t.In.Bytes, &t.In.BusyMicros, &t.In.WaitMicros)
		codec.Numbers(c, &t.RetransmittedBytes, &t.DroppedFrames, &t.QueuedBytes)
	})
	m.Spare.Code(c)
}
