package kv

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// From protocol version 8 on, a keyspace records where its history comes from. Every node of a split gets the row, and keeps it.
//
//	lineage  17 → generation 8, split 8…, tail
//	tail, after a split under version 9 → time 8…, 0
const tagLineage = 17

var lineageKey = []byte{tagLineage}

// lineage has the fields of a HistoryReply. In a shard that has split, splits ends with its own last revision.
type lineage struct {
	generation int64
	splits     []int64 // by depth; shorter than that if the last splits were before protocol version 8
	millis     []int64 // the time of each of them; 0 for one before protocol version 9
}

func (s *store) lineage() (l lineage) {
	value, ok := s.rows.Get(lineageKey)
	if !ok {
		return l
	}
	r, hasTail := wire.NewReader(value), len(value)%2 == 1
	depth := max(len(value)/8-1, 0)
	if hasTail {
		depth /= 2
	}
	l = lineage{generation: r.I64()}.upTo(depth, 0, 0)
	for i := range l.splits {
		l.splits[i] = r.I64()
	}
	if hasTail {
		for i := range l.millis {
			l.millis[i] = r.I64()
		}
		r.U8()
	}
	if r.Done() != nil {
		panic("kv: the row of the lineage is corrupt")
	}
	return l
}

func (l lineage) write(rows machine.Rows) {
	var w wire.Writer
	w.I64(l.generation)
	for _, revision := range l.splits {
		w.I64(revision)
	}
	if slices.ContainsFunc(l.millis, func(millis int64) bool { return millis != 0 }) {
		for _, millis := range l.millis {
			w.I64(millis)
		}
		w.U8(0)
	}
	rows.Set(lineageKey, w.B)
}

// upTo returns the lineage with an entry for each depth below a given one. Those that it lacks get a revision and a time.
func (l lineage) upTo(depth int, revision, millis int64) lineage {
	next := lineage{l.generation, slices.Repeat([]int64{revision}, depth), slices.Repeat([]int64{millis}, depth)}
	copy(next.splits, l.splits)
	copy(next.millis, l.millis)
	return next
}

// raiseGeneration follows a jump to a revision. A counter would repeat itself when one backup is restored twice.
func (s *store) raiseGeneration(revision int64) {
	if protocol.Has(s.protocol, protocol.Timestamps) {
		l := s.lineage()
		l.generation = max(l.generation+1, revision)
		l.write(s.rows)
	}
}

// inheritLineage gives the nodes of a split their lineages. s is the shard that splits.
func (s *store) inheritLineage(x splittable, tree []machine.Rows) {
	if !protocol.Has(s.protocol, protocol.Timestamps) {
		return
	}
	l := s.lineage().upTo(x.header.Depth, 0, 0)
	var millis int64
	if protocol.Has(s.protocol, protocol.SplitTimes) {
		millis = s.clock().Call
	}
	for node, rows := range tree {
		depth := x.place(node).Depth
		if 2*node+1 < len(tree) {
			depth++
		}
		l.upTo(min(depth, shard.MaxDepth), s.revision, millis).write(rows)
	}
}
