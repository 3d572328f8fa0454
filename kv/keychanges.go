package kv

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// KeyChanges is Changes of some keys only. Unless they are very many, its cost does not
// depend on the changes of other keys. It needs protocol version 2.
type KeyChanges struct {
	Changes
	Keys Interval
}

// Encode implements Op.
func (op KeyChanges) Encode() []byte { return encoded(op) }

func (op KeyChanges) encode(w *wire.Writer) {
	w.U8(opKeyChanges)
	op.From.encode(w)
	w.I64(op.To)
	encodePrevAnd(w, op.PrevKV, op.Writers)
	op.Keys.encode(w)
}

var allKeys = Interval{Key: []byte{0}, End: []byte{0}}

// scanChanges yields the change rows in [lo, hi), in order. It may omit those of other keys.
func (s *store) scanChanges(keys Interval, lo, hi []byte, yield func(row, value []byte) bool) {
	if s.scope != nil {
		s.searchChanges(keys, lo, hi, yield)
		return
	}
	rows, left := s.findChanges(keys, lo, hi, partRows)
	if left < 0 {
		s.rows.Scan(lo, hi, yield)
		return
	}
	slices.SortFunc(rows, bytes.Compare)
	for _, row := range rows {
		value, ok := s.rows.Get(row)
		if !ok {
			panic("kv: a change row is missing")
		}
		if !yield(row, value) {
			return
		}
	}
}

// findChanges derives the names of those change rows from the version rows of the keys. It
// reads no value, and returns what is left of a limit on the rows that it passes. If that is negative, it has given up.
func (s *store) findChanges(keys Interval, lo, hi []byte, limit int) (rows [][]byte, left int) {
	if keys.open() && bytes.Equal(keys.Key, allKeys.Key) {
		return nil, -1
	}
	next, end := keys.bounds()
	if keys.single() {
		next, end = stem(keys.Key), past(stem(keys.Key))
	}
	first, _ := splitChangeKey(lo)
	left = limit
	var current []byte // stem
	for next != nil && bytes.Compare(next, end) < 0 {
		from, old := next, 0
		next, left = nil, left-patience
		s.scan(from, end, func(key []byte, _ func() []byte) bool {
			if left -= 1 + len(key)/64; left < 0 {
				return false
			}
			stem, mod, sub, _ := splitVersion(key)
			if !bytes.Equal(stem, current) {
				current, old = append(current[:0], stem...), 0
			}
			if mod < first {
				if old++; old == patience {
					next = past(bytes.Clone(stem))
				}
			} else if row := changeKey(mod, sub); bytes.Compare(lo, row) <= 0 && bytes.Compare(row, hi) < 0 {
				rows = append(rows, row)
			}
			return next == nil
		})
	}
	return rows, left
}
