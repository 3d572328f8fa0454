package engine

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/shape"
)

// Gathered says what Gather could not verify.
type Gathered struct {
	loss.Damage
	// Witnesses, unless it is 0, says that some rows lie below a lost tree node, and counts
	// the stores that agree on them. Only those stores' checksums have verified them.
	Witnesses int
}

// Gather yields each row of the state with a trusted Head that any of some stores has, once and
// in no particular order. The caller checks the stores for errors afterwards.
//
// A row counts if it has the digest that the trees have for it. Below a lost tree node nothing says which
// rows there were. They are taken from the stores that have saved this very state and have lost no row,
// if those agree. Otherwise the node's whole range is lost. A node of the tree of changes takes its range
// from the partitions too, because their digests may be outdated there.
func Gather(h *Head, group uint64, stores []rowstore.Store, yield func(key, value []byte)) Gathered {
	g := &gathering{yield: yield}
	for _, store := range stores {
		g.sources = append(g.sources, OpenStored(store, group))
		doubts, _ := store.Get([]byte(rowstore.DamageKey))
		if own, certain := SurvivingHead(store, group); certain && own.Root() == h.Root() && !slices.Contains(doubts, SpaceRows) {
			g.witnesses = append(g.witnesses, store)
		}
	}
	g.walk(ChangesTree, h.changes, func(r packed.Row) { g.changed = append(g.changed, r) })
	hidden := loss.Damage{Spans: loss.Join(g.spans)}
	for _, p := range h.partitions {
		g.walk(p.number, p.tree.Digest, func(r packed.Row) {
			if !g.isChanged(r.Key) && !hidden.Lacks(r.Key) {
				g.take(r)
			}
		})
	}
	hidden.Spans = loss.Join(g.spans)
	for _, r := range g.changed {
		if r.Length != packed.Deleted && !hidden.Lacks(r.Key) {
			g.take(r)
		}
	}
	g.result.Spans = slices.DeleteFunc(hidden.Spans, g.takeWitnessed)
	slices.SortFunc(g.result.Rows, func(a, b loss.Row) int { return bytes.Compare(a.Key, b.Key) })
	return g.result
}

// gathering is one call of Gather.
type gathering struct {
	sources   []Stored
	witnesses []rowstore.Store
	yield     func(key, value []byte)

	changed []packed.Row // the tree of changes, ascending
	spans   []loss.Span  // of the lost nodes, in no order
	result  Gathered
}

func (g *gathering) isChanged(key []byte) bool {
	_, found := slices.BinarySearchFunc(g.changed, key, func(r packed.Row, key []byte) int { return bytes.Compare(r.Key, key) })
	return found
}

func (g *gathering) walk(tree uint16, root wire.Digest, row func(packed.Row)) {
	w := packed.Gatherer{Row: row, Lost: func(w packed.Want) { g.spans = append(g.spans, spanOf(tree, w)) }}
	for _, s := range g.sources {
		w.Sources = append(w.Sources, func(w packed.Want) []byte { return s.Node(tree, w.Level, w.Lo) })
	}
	for _, s := range g.sources {
		w.Sources = append(w.Sources, func(w packed.Want) []byte { return g.guessLeaf(s, tree, w) })
	}
	w.Walk(root)
}

// spanOf returns the range of a node, with both bounds.
func spanOf(tree uint16, w packed.Want) loss.Span {
	s := loss.Span{Lo: rowStart, Hi: rowEnd}
	if tree != ChangesTree {
		s.Lo = binary.BigEndian.AppendUint16([]byte{SpaceRows}, tree<<(16-partitionBits))
		if tree+1 < 1<<partitionBits {
			s.Hi = binary.BigEndian.AppendUint16([]byte{SpaceRows}, (tree+1)<<(16-partitionBits))
		}
	}
	if w.Lo != nil {
		s.Lo = w.Lo
	}
	if w.Hi() != nil {
		s.Hi = w.Hi()
	}
	return s
}

// guessLeaf is Import.rebuildLeaf for any of the stores.
func (g *gathering) guessLeaf(s Stored, tree uint16, w packed.Want) []byte {
	if tree == ChangesTree || w.Level != 0 && w.Level != packed.TopLevel {
		return nil
	}
	var leaf []packed.Row
	span, rows := spanOf(tree, w), s.backend.Snapshot()
	rows.Scan(span.Lo, span.Hi, func(key, value []byte) bool {
		if !g.isChanged(key) {
			leaf = append(leaf, packed.Row{Key: bytes.Clone(key), Value: sha256.Sum256(value), Length: uint64(len(value))})
		}
		return len(leaf) < shape.MaxEntries
	})
	check(s.backend, rows.Close())
	return packed.EncodeLeaf(leaf)
}

func (g *gathering) take(r packed.Row) {
	row := loss.Row{Key: r.Key, Digest: r.Value, Length: int(r.Length)}
	for _, s := range g.sources {
		if value := s.Row(r.Key); row.Had(value) { // an empty value needs no store
			g.yield(r.Key, value)
			return
		}
	}
	g.result.Rows = append(g.result.Rows, row)
}

// takeWitnessed yields the rows of a span, and reports whether it could.
func (g *gathering) takeWitnessed(s loss.Span) bool {
	if len(g.witnesses) == 0 {
		return false
	}
	want := hashSpan(g.witnesses[0], s)
	if slices.ContainsFunc(g.witnesses[1:], func(other rowstore.Store) bool { return hashSpan(other, s) != want }) {
		return false
	}
	g.witnesses[0].Scan(s.Lo, s.Hi, func(key, value []byte) bool {
		g.yield(key, value)
		return true
	})
	g.result.Witnesses = len(g.witnesses)
	return true
}

func hashSpan(store rowstore.Store, s loss.Span) (sum wire.Digest) {
	var w wire.Writer
	store.Scan(s.Lo, s.Hi, func(key, value []byte) bool {
		w.B = append(w.B[:0], sum[:]...)
		w.Bytes(key)
		w.Bytes(value)
		sum = sha256.Sum256(w.B)
		return true
	})
	return sum
}
