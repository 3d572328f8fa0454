package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// MaxBuildName bounds Vitals.Build.
const MaxBuildName = 128

// GetVitals asks any node for its Vitals.
type GetVitals struct{}

func (*GetVitals) Tag() uint8        { return 56 }
func (*GetVitals) Code(*codec.Coder) {}

// Vitals is a node's own, unverifiable account of its host and its load.
type Vitals struct {
	Build         string `json:"build"`
	CustomMachine bool   `json:"custom_machine"` // it does not run the key-value store
	ClockMillis   int64  `json:"clock_ms"`       // Unix time
	UptimeMillis  int64  `json:"uptime_ms"`

	DiskFull      bool  `json:"disk_full"` // it rejects writes
	DiskFreeBytes int64 `json:"disk_free_bytes"`
	DiskBytes     int64 `json:"disk_bytes"` // 0: unknown
	WALBytes      int64 `json:"wal_bytes"`
	SyncMicros    int64 `json:"sync_us"` // median of its last WAL syncs; 0: there was none

	Requests      uint64      `json:"requests"`   // ordered requests that it has answered
	RequestMicros uint64      `json:"request_us"` // the sum of their latencies
	Groups        []GroupLoad `json:"groups"`     // at most directory.MaxSeats
}

// GroupLoad counts the state machine operations that a replica has run since it started.
type GroupLoad struct {
	Group   uint64 `json:"group"`
	Ordered uint64 `json:"ordered"`
	Reads   uint64 `json:"reads"`
}

func (*Vitals) Tag() uint8 { return 57 }

func (m *Vitals) Code(c *codec.Coder) {
	c.String(&m.Build, MaxBuildName)
	c.Bools(&m.CustomMachine, &m.DiskFull)
	codec.Numbers(c, &m.ClockMillis, &m.UptimeMillis, &m.DiskFreeBytes, &m.DiskBytes, &m.WALBytes, &m.SyncMicros)
	codec.Numbers(c, &m.Requests, &m.RequestMicros)
	codec.List(c, &m.Groups, directory.MaxSeats, func(g *GroupLoad, c *codec.Coder) { codec.Numbers(c, &g.Group, &g.Ordered, &g.Reads) })
}
