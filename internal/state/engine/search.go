package engine

import (
	"bytes"
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/machine"
)

// Bounds of one step of a search.
const (
	searchBytes = 4 << 20 // of values hashed, or equivalent work
	searchRows  = 4096    // found
	rowCost     = 64      // the work for a row, in addition to its value
)

// search finds the stored rows that differ from those of target trees, in ascending order and in bounded steps.
// Where all bases of the rows have trees, it compares only the trees. Beyond that it hashes every row.
type search struct {
	backend     rowstore.Backend
	to          trees
	want        merger // over to
	bases       []base // until the first step
	differences []*difference
	owed        [][]byte // see resumePoint; from next on
	unknown     []byte   // the first key that a base without trees covers, or rowEnd
	next        []byte   // all lower keys have been compared
	over        bool
	omit        Omit // may be nil; needs unknownRows
	skip        Skip // likewise
}

// Omit reports whether a store may go without a row that it lacks, which it is given as an
// EntryDigest. A search calls it in ascending order. A row that is present must always be right.
type Omit func(row *Entry) bool

// Skip is told the key of an omitted row, and returns a higher key below which all absent rows are omitted too.
type Skip func(omitted []byte) []byte

// Found is the result of one step of a search.
type Found struct {
	Missing []packed.Row // absent or different
	Looked  uint64       // rows compared individually
	Cost    int          // in bytes hashed
	Over    bool
	extra   [][]byte // keys of rows that must be deleted
}

func (f *Found) full() bool {
	return f.Cost >= searchBytes || len(f.Missing)+len(f.extra) >= searchRows
}

func (f *Found) add(row packed.Row) {
	if row.Length == packed.Deleted {
		f.extra = append(f.extra, row.Key)
	} else {
		f.Missing = append(f.Missing, row)
	}
}

func newSearch(backend rowstore.Backend, bases []base, to trees) *search {
	s := &search{backend: backend, bases: bases, to: to, want: newMerger(to.cursors(backend)), unknown: rowEnd, next: rowStart}
	if bases[0].trees == nil {
		s.unknown, s.bases = bases[0].from, bases[1:]
	}
	return s
}

func (s *search) step(rows machine.Snapshot) (f Found) {
	if bytes.Compare(s.next, s.unknown) < 0 {
		s.compareTrees(rows, &f)
	}
	s.over = bytes.Equal(s.next, rowEnd)
	if !s.over && !f.full() {
		s.compareRows(rows, &f)
	}
	f.Over = s.over
	return f
}

// compareTrees handles the next differences between the bases and the target.
func (s *search) compareTrees(rows machine.Snapshot, f *Found) {
	for _, b := range s.bases {
		s.differences = append(s.differences, newDifference(s.backend, b, s.to))
	}
	s.bases = nil
	for {
		key := s.unknown
		if len(s.owed) > 0 && bytes.Compare(s.owed[0], key) < 0 {
			key = s.owed[0]
		}
		for _, d := range s.differences {
			key = d.lower(key)
		}
		s.next = bytes.Clone(key)
		if f.full() || bytes.Equal(key, s.unknown) {
			return
		}
		s.compareKey(s.next, rows, f)
	}
}

// compareKey reads the stored row only if it may be right, and may be wrong.
func (s *search) compareKey(key []byte, rows machine.Snapshot, f *Found) {
	want := s.want.lookup(key)
	var right, wrong bool
	if len(s.owed) > 0 && bytes.Equal(s.owed[0], key) {
		s.owed, right, wrong = s.owed[1:], true, true
	}
	for _, d := range s.differences {
		if bytes.Compare(d.from, key) <= 0 {
			have := d.rows.lookup(key)
			same := have.Value == want.Value && have.Length == want.Length
			right, wrong = right || same, wrong || !same
			f.Cost += 256
			d.pass(key)
		}
	}
	if !wrong {
		f.Looked++
	}
	if right && wrong {
		value, stored := rows.Get(key)
		f.Cost += len(value)
		if stored {
			f.Looked++
			wrong = !matches(want, value)
		} else {
			wrong = want.Length != packed.Deleted
		}
	}
	if wrong {
		f.add(want)
	}
}

func matches(row packed.Row, value []byte) bool {
	return row.Length == uint64(len(value)) && row.Value == sha256.Sum256(value)
}

// omits reports whether the target's current row may stay absent.
func (s *search) omits(f *Found) bool {
	if s.omit == nil {
		return false
	}
	f.Looked++
	row := digestEntry(s.want.row())
	return s.omit(&row)
}

// passAbsent moves past the target's current row, which is not stored, and at most to the key of the next stored one.
func (s *search) passAbsent(stored []byte, f *Found) {
	switch {
	case s.want.length() == packed.Deleted:
	case !s.omits(f):
		f.add(s.want.row())
	case s.skip != nil:
		s.want.seek(lowerKey(s.skip(s.want.key), stored), false)
		return
	}
	s.want.step()
}

// compareRows compares the next stored rows with the target.
func (s *search) compareRows(rows machine.Snapshot, f *Found) {
	want := &s.want
	// reach reports the target's rows before key as missing, unless the step ends first.
	reach := func(key []byte) bool {
		for want.key != nil && bytes.Compare(want.key, key) < 0 {
			if f.full() {
				key = want.key
				break
			}
			f.Cost += rowCost
			s.passAbsent(key, f)
		}
		if f.full() {
			s.next = bytes.Clone(key)
		}
		return !f.full()
	}
	more := true
	want.seek(s.next, false)
	rows.Scan(s.next, rowEnd, func(key, value []byte) bool {
		if more = reach(key); !more {
			return false
		}
		if f.Looked, f.Cost = f.Looked+1, f.Cost+len(value)+rowCost; !bytes.Equal(want.key, key) {
			f.extra = append(f.extra, bytes.Clone(key))
			return true
		}
		if row := want.row(); !matches(row, value) {
			f.add(row)
		}
		want.step()
		return true
	})
	if more && reach(rowEnd) {
		s.over, s.next = true, rowEnd
	}
}
