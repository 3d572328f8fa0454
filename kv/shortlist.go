package kv

import (
	"bytes"
	"cmp"
	"container/heap"
)

// maxShortlist bounds the limit for which a Range uses a shortlist.
const maxShortlist = 1024

// replicaRows are a replica's own rows, on which it costs the same whether and when a scanned value is
// read. The rows of a proof differ: they must hold every value that a released client will ask for.
type replicaRows interface {
	lazyRows
	borrowingRows
	// Peek is Get at no cost.
	Peek(key []byte) (value []byte, ok bool)
}

// skips reports whether a Range can leave a row out without reading its value.
func (s *store) skips(op *Range, r *row) bool {
	if !outside(r.mod, op.MinMod, op.MaxMod) {
		return false
	}
	_, own := s.rows.(replicaRows)
	return own
}

// shortlist finds the first rows in an order that their keys decide, so that only their values are
// read. It is a heap whose top is the last of them.
type shortlist struct {
	from replicaRows
	op   Range
	rows []*row // at most op.Limit+1: the answer also names the next key
}

// newShortlist returns nil unless a Range has a small limit, and needs no values to choose its keys.
// In the order of the scan, the picker itself reads only the values that it keeps.
func (s *store) newShortlist(op Range) *shortlist {
	from, own := s.rows.(replicaRows)
	byRowKey := op.SortBy == TargetMod || op.SortBy == TargetKey && !op.inScanOrder()
	if !own || !byRowKey || op.single() || op.Limit <= 0 || op.Limit > maxShortlist || op.MinCreate != 0 || op.MaxCreate != 0 {
		return nil
	}
	return &shortlist{from: from, op: op}
}

func (l *shortlist) offer(r row) {
	if int64(len(l.rows)) <= l.op.Limit {
		heap.Push(l, &row{stem: bytes.Clone(r.stem), mod: r.mod, sub: r.sub, kind: r.kind})
	} else if last := l.rows[0]; l.compare(&r, last) < 0 {
		last.stem, last.mod, last.sub, last.kind = append(last.stem[:0], r.stem...), r.mod, r.sub, r.kind
		heap.Fix(l, 0)
	}
}

// drain yields the rows with their values.
func (l *shortlist) drain(yield func(row)) {
	for l.Len() > 0 {
		r := heap.Pop(l).(*row)
		var ok bool
		if r.stored, ok = l.from.Peek(versionKey(r.stem, r.mod, r.sub, r.kind)); !ok {
			panic("kv: a version row is missing")
		}
		yield(*r)
	}
}

// compare is Range.compare for rows. Stems are in the order of their keys.
func (l *shortlist) compare(a, b *row) int {
	switch {
	case l.op.SortBy == TargetKey:
		return bytes.Compare(b.stem, a.stem)
	case a.mod == b.mod:
		return bytes.Compare(a.stem, b.stem)
	case l.op.Descending:
		return cmp.Compare(b.mod, a.mod)
	}
	return cmp.Compare(a.mod, b.mod)
}

// Len implements heap.Interface.
func (l *shortlist) Len() int { return len(l.rows) }

// Less implements heap.Interface.
func (l *shortlist) Less(i, j int) bool { return l.compare(l.rows[i], l.rows[j]) > 0 }

// Swap implements heap.Interface.
func (l *shortlist) Swap(i, j int) { l.rows[i], l.rows[j] = l.rows[j], l.rows[i] }

// Push implements heap.Interface.
func (l *shortlist) Push(x any) { l.rows = append(l.rows, x.(*row)) }

// Pop implements heap.Interface.
func (l *shortlist) Pop() any {
	last := l.rows[len(l.rows)-1]
	l.rows = l.rows[:len(l.rows)-1]
	return last
}
