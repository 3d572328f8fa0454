package kv

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/keyscan"
	"github.com/tagma-db/tagma/machine"
)

// A deleted key keeps its rows until a compaction, so a read of a queue's head would pass all
// that the queue has ever held. From protocol version 4 on, deletes record long stretches of such
// rows as vacancies, which scans skip.
//
//	marker   61 0            → nothing; it exists while any vacancy does
//	vacancy  61 1 hi         → since 8, lo
//	by age   61 2 since 8 hi → nothing
//
// Vacancies are disjoint. A missing one costs only time, but one that covers a key hides it, so
// every write that creates a key calls occupy. They hold for any subset of the keys, and so
// for the children of a shard.
const (
	tagVacancy = 61

	minVacancyRows = 64   // fewer are cheaper to pass than to record
	vacancyPeriod  = 32   // one tombstone in so many looks for a vacancy around itself
	vacancyReach   = 4096 // rows that it passes on each side
	maxAbsorbed    = 64   // vacancies that a new one replaces
	deadStreak     = 8    // deleted keys that a scan passes before it looks for a vacancy
)

var (
	vacancyMarker = []byte{tagVacancy, 0}
	vacancyPrefix = []byte{tagVacancy, 1}
	vacancyByAge  = []byte{tagVacancy, 2}
)

// vacancy says that no key whose stem is in [lo, hi) exists at revision since or later.
type vacancy struct {
	lo, hi []byte
	since  int64
}

func (v vacancy) rowKey() []byte { return slices.Concat(vacancyPrefix, v.hi) }

func (v vacancy) ageKey() []byte {
	return append(binary.BigEndian.AppendUint64(bytes.Clone(vacancyByAge), uint64(v.since)), v.hi...)
}

// vacancies are those of one keyspace.
type vacancies struct {
	rows    machine.Rows
	enabled bool
}

// vacancies are not enabled in a proof, which must have the rows that released clients read.
func (s *store) vacancies() vacancies {
	_, proven := s.rows.(machine.ProvenRows)
	return vacancies{s.rows, !proven && protocol.Has(s.protocol, protocol.CheapPages)}
}

func (x vacancies) exist() (ok bool) {
	if x.enabled {
		_, ok = x.rows.Get(vacancyMarker)
	}
	return ok
}

// after yields the vacancies that end above a row key, in order.
func (x vacancies) after(row []byte, yield func(vacancy) bool) {
	if !x.exist() {
		return
	}
	x.rows.Scan(slices.Concat(vacancyPrefix, row, []byte{0}), vacancyByAge, func(key, value []byte) bool {
		return yield(vacancy{bytes.Clone(value[8:]), bytes.Clone(key[len(vacancyPrefix):]), int64(binary.BigEndian.Uint64(value))})
	})
}

func (x vacancies) covering(stem []byte) (v vacancy, ok bool) {
	x.after(stem, func(first vacancy) bool {
		v, ok = first, bytes.Compare(first.lo, stem) <= 0
		return false
	})
	return v, ok
}

// add stores a vacancy that overlaps no other, unless it is too short.
func (x vacancies) add(v vacancy) {
	if bytes.Compare(v.lo, v.hi) >= 0 {
		return
	}
	count := 0
	keyscan.Scan(x.rows, v.lo, v.hi, func([]byte, int) bool {
		count++
		return count < minVacancyRows
	})
	if count < minVacancyRows {
		return
	}
	x.rows.Set(v.rowKey(), append(binary.BigEndian.AppendUint64(nil, uint64(v.since)), v.lo...))
	x.rows.Set(v.ageKey(), nil)
	if !x.exist() {
		x.rows.Set(vacancyMarker, nil)
	}
}

// replace removes some vacancies and adds others.
func (x vacancies) replace(old []vacancy, with ...vacancy) {
	for _, v := range old {
		x.rows.Delete(v.rowKey())
		x.rows.Delete(v.ageKey())
	}
	for _, v := range with {
		x.add(v)
	}
	if len(old) == 0 {
		return
	}
	remain := false
	x.after(nil, func(vacancy) bool {
		remain = true
		return false
	})
	if !remain {
		x.rows.Delete(vacancyMarker)
	}
}

// merge adds a vacancy of the newest revision, together with those that it overlaps.
func (x vacancies) merge(v vacancy) {
	var old []vacancy
	x.after(v.lo, func(other vacancy) bool {
		if bytes.Compare(other.lo, v.hi) >= 0 {
			return false
		}
		if len(old) == maxAbsorbed {
			v.hi = other.lo
			return false
		}
		old = append(old, other)
		if bytes.Compare(other.lo, v.lo) < 0 {
			v.lo = other.lo
		}
		if bytes.Compare(other.hi, v.hi) > 0 {
			v.hi = other.hi
		}
		return true
	})
	x.replace(old, v)
}

// occupy divides the vacancy in which a key is created.
func (x vacancies) occupy(key []byte) {
	if !x.exist() {
		return
	}
	if v, ok := x.covering(stem(key)); ok {
		x.replace([]vacancy{v}, vacancy{v.lo, stem(key), v.since}, vacancy{past(stem(key)), v.hi, v.since})
	}
}

// sweep removes vacancies whose tombstones are all below a revision, and so have been swept.
func (x vacancies) sweep(below int64) {
	if !x.exist() {
		return
	}
	var old []vacancy
	keyscan.Scan(x.rows, vacancyByAge, vacancy{since: below}.ageKey(), func(key []byte, _ int) bool {
		key = key[len(vacancyByAge):]
		old = append(old, vacancy{hi: bytes.Clone(key[8:]), since: int64(binary.BigEndian.Uint64(key))})
		return len(old) < sweepStep
	})
	x.replace(old)
}

// vacate follows the tombstone of a key. It sometimes records the stretch between the nearest keys
// that still exist. Keys of pending deletes count as existing until they have their tombstones.
func (s *store) vacate(key []byte, at position) {
	if !s.vacancies().enabled || !at.looksForVacancy() {
		return
	}
	v := vacancy{[]byte{tagVersion}, []byte{tagVersion + 1}, max(at.revision, s.present())}
	probe := store{rows: s.rows, protocol: s.protocol, left: vacancyReach}
	stop := func(r row) bool {
		probe.rest = keyOf(r.stem)
		return false
	}
	probe.visitBack(v.lo, stem(key), v.since, nil, stop)
	if probe.rest != nil {
		v.lo = past(stem(probe.rest))
	}
	probe.left, probe.rest = vacancyReach, nil
	probe.visitStored(Interval{key, allKeys.End}, v.since, nil, stop)
	if probe.rest != nil {
		v.hi = stem(probe.rest)
	}
	s.vacancies().merge(v)
}

// looksForVacancy scrambles the revision, so that each of several queues that take turns gets its share.
func (p position) looksForVacancy() bool {
	const odd = 0x9e3779b97f4a7c15
	mixed := uint64(p.revision) * odd
	mixed = (mixed ^ mixed>>32) * odd
	return (mixed>>32+uint64(p.sub))%vacancyPeriod == 0
}

// streak counts the deleted keys that a scan has passed since the last that exists.
type streak int

// vacancyAt takes the next key's version at a revision, and returns a vacancy that the scan may skip.
// It looks for one only whenever the streak has doubled.
func (n *streak) vacancyAt(s *store, r *row, revision int64) (vacancy, bool) {
	if r.kind != kindTombstone {
		*n = 0
		return vacancy{}, false
	}
	*n++
	if *n < deadStreak || *n&(*n-1) != 0 || s.ignoresVacancies {
		return vacancy{}, false
	}
	v, ok := s.vacancies().covering(r.stem)
	if !ok || v.since > revision {
		return vacancy{}, false
	}
	*n = 0
	return v, true
}
