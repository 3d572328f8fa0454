package kv

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/state/keyscan"
)

// backwardScan visits keys in descending order. It meets the versions of each from the oldest to
// the newest, and so knows the right one only when it has passed them.
type backwardScan struct {
	store   *store
	cut     cutoff
	pending pendingDeletes
	yield   func(row) bool

	current  row // the key being passed, with its newest version so far; mod is 0 without one
	versions int // of that key so far
	dead     streak
	resume   []byte // the upper bound of the next seek; nil if the visit is over
}

// visitBack is visitStored in descending order, for the keys whose rows are in [lo, hi).
func (s *store) visitBack(lo, hi []byte, revision int64, pending pendingDeletes, yield func(row) bool) {
	b := backwardScan{store: s, cut: cutoff{store: s, revision: revision}, pending: pending, yield: yield}
	for hi != nil && bytes.Compare(lo, hi) < 0 {
		more := true
		b.current, b.resume = row{}, nil
		s.left -= patience
		keyscan.ScanBack(s.rows, lo, hi, func(key []byte, _ int) bool {
			more = b.step(key)
			return more
		})
		if more {
			b.finishKey()
		}
		hi = b.resume
	}
}

// step takes the next version row, and reports whether the scan goes on without a seek.
func (b *backwardScan) step(key []byte) bool {
	s := b.store
	stem, mod, sub, kind := splitVersion(key)
	if !bytes.Equal(stem, b.current.stem) {
		if !b.finishKey() {
			return false
		}
		b.current, b.versions = row{stem: append(b.current.stem[:0], stem...)}, 0
	}
	s.left -= b.pending.passingRows(key, kind, s.hasAllowance())
	if s.left < 0 {
		s.rest = keyOf(stem)
		return false
	}
	if !b.cut.excludes(stem, mod) {
		b.current.mod, b.current.sub, b.current.kind = mod, sub, kind
	}
	b.versions++
	if b.versions < patience {
		return true
	}
	b.seekVersion()
	if b.finishKey() {
		b.resume = b.current.stem
	}
	return false
}

// seekVersion finds the right version of a key that has many.
func (b *backwardScan) seekVersion() {
	r := &b.current
	b.store.left -= patience
	keyscan.Scan(b.store.rows, at(bytes.Clone(r.stem), b.cut.of(r.stem)), past(bytes.Clone(r.stem)), func(key []byte, _ int) bool {
		_, r.mod, r.sub, r.kind = splitVersion(key)
		return false
	})
}

// finishKey yields the current key if it exists, and reports whether the scan goes on with the next.
func (b *backwardScan) finishKey() bool {
	r := b.current
	if r.mod == 0 {
		return true
	}
	if v, ok := b.dead.vacancyAt(b.store, &r, b.cut.revision); ok {
		b.resume = v.lo
		return false
	}
	r.load = b.load
	if r.kind == kindTombstone || b.pending.covering(r) != nil {
		return true
	}
	b.store.spend(keyRows - loadedRows) // its value takes a seek
	return b.yield(r)
}

func (b *backwardScan) load() []byte {
	r := &b.current
	stored, ok := b.store.borrow(versionKey(r.stem, r.mod, r.sub, r.kind))
	if !ok {
		panic("kv: a version row is missing")
	}
	return bytes.Clone(stored)
}
