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
	Spare     codec.Spare `json:"-"` // see SetGroups
}

// Tag implements Message.
func (*Latency) Tag() uint8 { return 91 }

// Code implements codec.Value.
func (m *Latency) Code(c *codec.Coder) {
	codec.Numbers(c, &m.P50Micros, &m.P90Micros, &m.P99Micros)
	m.Spare.Code(c)
}

// GroupLatency is the percentiles of the requests that a node has answered for one group.
type GroupLatency struct {
	Group                           uint64
	P50Micros, P90Micros, P99Micros uint64
}

// maxGroupLatencies fit into a codec.Spare.
const maxGroupLatencies = 120

// groupLatencies travels in Latency.Spare, which v0.7 leaves empty and does not read.
type groupLatencies struct {
	list  []GroupLatency // at most maxGroupLatencies, in any order
	spare codec.Spare
}

// Code implements codec.Value.
func (l *groupLatencies) Code(c *codec.Coder) {
	codec.List(c, &l.list, maxGroupLatencies, func(g *GroupLatency, c *codec.Coder) {
		codec.Numbers(c, &g.Group, &g.P50Micros, &g.P90Micros, &g.P99Micros)
	})
	l.spare.Code(c)
}

// SetGroups adds the percentiles of the node's groups. It keeps the first maxGroupLatencies.
func (m *Latency) SetGroups(groups []GroupLatency) {
	m.Spare = codec.Spare(codec.Encode(&groupLatencies{list: groups[:min(len(groups), maxGroupLatencies)]}))
}

// InGroup returns the percentiles of one group, which are 0 if the node lists none.
// Those of the whole node stand in if its list is full.
func (m *Latency) InGroup(group uint64) GroupLatency {
	var groups groupLatencies
	if codec.Decode([]byte(m.Spare), &groups) != nil {
		return GroupLatency{Group: group}
	}
	for _, g := range groups.list {
		if g.Group == group {
			return g
		}
	}
	if len(groups.list) == maxGroupLatencies {
		return GroupLatency{group, m.P50Micros, m.P90Micros, m.P99Micros}
	}
	return GroupLatency{Group: group}
}
