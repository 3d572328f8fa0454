package kv

import (
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// From protocol version 8 on, a keyspace records where its history comes from. Every node of a split gets the row, and keeps it.
//
//	lineage  17 → generation 8, split 8…
const tagLineage = 17

var lineageKey = []byte{tagLineage}

// lineage has the fields of a HistoryReply. In a shard that has split, splits ends with its own last revision.
type lineage struct {
	generation int64
	splits     []int64 // by depth; shorter than that if the last splits were before protocol version 8
}

func (s *store) lineage() (l lineage) {
	value, ok := s.rows.Get(lineageKey)
	if !ok {
		return l
	}
	r := wire.NewReader(value)
	for l.generation = r.I64(); r.Left() > 0 && r.Err() == nil; {
		l.splits = append(l.splits, r.I64())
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
	rows.Set(lineageKey, w.B)
}

// upTo returns the lineage with an entry for each depth below a given one. Those that it lacks are revision.
func (l lineage) upTo(depth int, revision int64) lineage {
	splits := make([]int64, depth)
	for i := copy(splits, l.splits); i < depth; i++ {
		splits[i] = revision
	}
	return lineage{l.generation, splits}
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
	l := s.lineage().upTo(x.header.Depth, 0)
	for node, rows := range tree {
		depth := x.place(node).Depth
		if 2*node+1 < len(tree) {
			depth++
		}
		l.upTo(min(depth, shard.MaxDepth), s.revision).write(rows)
	}
}
