package directory

import (
	"math/bits"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
)

const (
	// MaxPieces bounds the pieces of a LoadReport.
	MaxPieces = 128
	// MaxFigure bounds each figure of a Usage, so that sums over all groups cannot overflow.
	MaxFigure = 1 << 44
	// OpsPerSecond is the Usage.Load of one operation per second.
	OpsPerSecond = 1000
)

// Usage is what some keyspaces ask of each replica that holds them.
type Usage struct {
	Bytes int64 // keys and values, history included
	Load  int64 // see OpsPerSecond
}

// Code implements codec.Value.
func (u *Usage) Code(c *codec.Coder) {
	codec.Numbers(c, &u.Bytes, &u.Load)
	c.Require(min(u.Bytes, u.Load) >= 0 && max(u.Bytes, u.Load) <= MaxFigure)
}

// Plus returns the sum, with each figure at most MaxFigure.
func (u Usage) Plus(v Usage) Usage {
	return Usage{min(u.Bytes+v.Bytes, MaxFigure), min(u.Load+v.Load, MaxFigure)}
}

// Scale returns x·num/den for operands that are not negative, and at most 1<<62. den must be positive.
func Scale(x, num, den int64) int64 {
	hi, lo := bits.Mul64(uint64(x), uint64(num))
	if hi >= uint64(den) {
		return 1 << 62
	}
	quotient, _ := bits.Div64(hi, lo, uint64(den))
	return int64(min(quotient, 1<<62))
}

// Piece is neighbouring keyspaces that the planner moves together. Its range may include
// positions of other groups.
type Piece struct {
	Range
	Usage
	Keyspaces int64
}

// Code implements codec.Value.
func (p *Piece) Code(c *codec.Coder) {
	p.Range.Code(c)
	p.Usage.Code(c)
	codec.Numbers(c, &p.Keyspaces)
	c.Require(p.Lo < p.Hi && p.Hi <= Space && p.Keyspaces > 0)
}

func (p Piece) join(next Piece) Piece {
	return Piece{Range{p.Lo, next.Hi}, p.Plus(next.Usage), p.Keyspaces + next.Keyspaces}
}

// Basis is the part of a group's state that a move or a task changes, which outdates its report.
type Basis struct {
	Served wire.Digest // of its ranges
	Task   uint64      // the last that it has finished
}

// Code implements codec.Value.
func (b *Basis) Code(c *codec.Coder) {
	codec.Hash(&b.Served, c)
	codec.Numbers(c, &b.Task)
}

// LoadReport is a group's measurement of itself. Group 0 keeps the last one of each group
// outside the directory, so that no other node downloads it.
type LoadReport struct {
	// Number counts the group's reports. Two reports of one group with the same number are equal,
	// so a reader that has this number need not read the report again.
	Number uint64
	Basis  Basis
	Total  Usage
	Drift  int64   // by how many bytes Total differs from the previous report's; 0 after a move or a task
	Pieces []Piece // ascending and disjoint, at most MaxPieces; positions between them store nothing
	Shards []Shard // see AddShard; at most twice MaxSplitShards
	Spare  codec.Spare
	Quotas QuotaUse // from protocol 4 on
}

// Code implements codec.Value.
func (r *LoadReport) Code(c *codec.Coder) {
	codec.Numbers(c, &r.Number)
	r.Basis.Code(c)
	r.Total.Code(c)
	codec.Numbers(c, &r.Drift)
	c.Require(r.Drift >= 0 && r.Drift <= MaxFigure)
	codec.List(c, &r.Pieces, MaxPieces, (*Piece).Code)
	for i := 1; i < len(r.Pieces); i++ {
		c.Require(r.Pieces[i-1].Hi <= r.Pieces[i].Lo)
	}
	codec.List(c, &r.Shards, 2*MaxSplitShards, (*Shard).Code)
	r.Spare.Code(c)
	if c.Optional(len(r.Quotas) > 0) {
		r.Quotas.Code(c)
	}
}

// Covers reports whether the report, which may be nil, follows the group's last move and task.
func (r *LoadReport) Covers(g *Group) bool {
	return r != nil && r.Basis == Basis{g.Ranges.Digest(), g.Status.Task}
}

// Add accounts for the next keyspace, by ascending position. Its piece has two positions,
// because a range of one is a keyspace that an operator has placed.
func (r *LoadReport) Add(position uint64, u Usage) {
	p, last := Piece{Range{position &^ 1, position&^1 + 2}, u, 1}, len(r.Pieces)-1
	r.Total = r.Total.Plus(u)
	if last >= 0 && r.Pieces[last].Hi > p.Lo {
		r.Pieces[last] = r.Pieces[last].join(p)
		return
	}
	r.Pieces = append(r.Pieces, p)
	if len(r.Pieces) > MaxPieces {
		for parts := int64(MaxPieces); len(r.Pieces) > MaxPieces*3/4; parts = parts * 3 / 4 {
			r.coarsen(parts)
		}
	}
}

// coarsen joins neighbours that together have at most one of so many parts of the bytes,
// of the load and of the keyspaces. A larger keyspace thus stays a piece of its own.
func (r *LoadReport) coarsen(parts int64) {
	keyspaces, kept := r.keyspaces(), r.Pieces[:1]
	for _, p := range r.Pieces[1:] {
		last := &kept[len(kept)-1]
		if j := last.join(p); j.Bytes <= r.Total.Bytes/parts && j.Load <= r.Total.Load/parts && j.Keyspaces <= keyspaces/parts {
			*last = j
		} else {
			kept = append(kept, p)
		}
	}
	r.Pieces = kept
}

func (r *LoadReport) keyspaces() (sum int64) {
	for _, p := range r.Pieces {
		sum += p.Keyspaces
	}
	return sum
}

// Finish sets the total load, and divides what Add was not told of evenly among the keyspaces.
func (r *LoadReport) Finish(load int64) {
	rest, keyspaces := max(0, load-r.Total.Load), r.keyspaces()
	for i := range r.Pieces {
		r.Pieces[i].Load += Scale(rest, r.Pieces[i].Keyspaces, keyspaces)
	}
	r.Total.Load = load
}

// Follow sets the Drift of a finished report.
func (r *LoadReport) Follow(previous *LoadReport) {
	if previous.Number != 0 && previous.Basis == r.Basis {
		r.Drift = max(r.Total.Bytes-previous.Total.Bytes, previous.Total.Bytes-r.Total.Bytes)
	}
}

// Loads are the last reports that group 0 has recorded, by group.
type Loads map[uint64]*LoadReport

// WithLoads returns the snapshot with reports, which must not change afterwards.
func (s Snapshot) WithLoads(loads Loads) *Snapshot {
	s.Loads = loads
	return &s
}
