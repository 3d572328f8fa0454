package control

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// MaxBusiest bounds Traffic.Busiest.
const MaxBusiest = 64

// Traffic is the load that one member has measured in its group, in the unit of directory.Usage.
type Traffic struct {
	Total   int64
	Busiest []KeyspaceLoad // ascending by position
	Spare   codec.Spare
}

// KeyspaceLoad is the load of the keyspaces at one position.
type KeyspaceLoad struct {
	Position uint64
	Load     int64
}

// Busiest keeps the highest loads of a list that is ascending by position, in that order.
func Busiest(loads []KeyspaceLoad, limit int) []KeyspaceLoad {
	if len(loads) > limit {
		slices.SortStableFunc(loads, func(a, b KeyspaceLoad) int { return cmp.Compare(b.Load, a.Load) })
		loads = loads[:limit]
		slices.SortFunc(loads, func(a, b KeyspaceLoad) int { return cmp.Compare(a.Position, b.Position) })
	}
	return loads
}

// Code implements codec.Value.
func (t *Traffic) Code(c *codec.Coder) {
	codec.Numbers(c, &t.Total)
	c.Require(t.Total >= 0 && t.Total <= directory.MaxFigure)
	codec.List(c, &t.Busiest, MaxBusiest, func(k *KeyspaceLoad, c *codec.Coder) {
		codec.Numbers(c, &k.Position)
		codec.Numbers(c, &k.Load)
		c.Require(k.Position < directory.Space && k.Load > 0 && k.Load <= directory.MaxFigure)
	})
	for i := 1; i < len(t.Busiest); i++ {
		c.Require(t.Busiest[i-1].Position < t.Busiest[i].Position)
	}
	t.Spare.Code(c)
}

// Report carries a group's last report from a member to group 0, until that has Recorded it.
type Report struct{ directory.LoadReport }

// Tag implements Message.
func (*Report) Tag() uint8 { return 64 }

// Recorded answers a Report that group 0 needs no more.
type Recorded struct {
	Number uint64 // of the group's last recorded report
	Spare  codec.Spare
}

// Tag implements Message.
func (*Recorded) Tag() uint8 { return 65 }

// Code implements codec.Value.
func (m *Recorded) Code(c *codec.Coder) {
	codec.Numbers(c, &m.Number)
	m.Spare.Code(c)
}

// Disk tells group 0 of the sender's disk. A node repeats it while it would change the directory.
type Disk struct {
	Disk  directory.Disk
	Spare codec.Spare
}

// Tag implements Message.
func (*Disk) Tag() uint8 { return 66 }

// Code implements codec.Value.
func (m *Disk) Code(c *codec.Coder) {
	m.Disk.Code(c)
	m.Spare.Code(c)
}

// GetSizes asks any node for its Sizes. Builds that support only protocol 2 drop it.
type GetSizes struct{}

// Tag implements Message.
func (*GetSizes) Tag() uint8 { return 67 }

// Code implements codec.Value.
func (*GetSizes) Code(*codec.Coder) {}

// Sizes is a node's own, unverifiable account of what its replicas hold now.
type Sizes struct {
	Groups []GroupSize // at most directory.MaxSeats
	Spare  codec.Spare
}

// GroupSize is what one replica has measured.
type GroupSize struct {
	Group uint64
	Usage directory.Usage
}

// Tag implements Message.
func (*Sizes) Tag() uint8 { return 68 }

// Code implements codec.Value.
func (m *Sizes) Code(c *codec.Coder) {
	codec.List(c, &m.Groups, directory.MaxSeats, func(g *GroupSize, c *codec.Coder) {
		codec.Numbers(c, &g.Group)
		g.Usage.Code(c)
	})
	m.Spare.Code(c)
}
