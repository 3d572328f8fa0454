package exec

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/machine"
)

// A backup usually shares most rows with the keyspace that it replaces. The switch of a staged
// restore therefore does not clear a machine's verbatim rows, but merges each page into them.

// verbatimRows returns nil bounds if a machine has none. See kv.Machine.VerbatimRows.
func verbatimRows(m machine.Machine) (from, to []byte) {
	if v, ok := m.(interface {
		VerbatimRows(outer machine.Machine) (from, to []byte)
	}); ok {
		return v.VerbatimRows(m)
	}
	return nil, nil
}

// leftToMerge returns the bounds of the rows that the deletion of a keyspace spares, or nil.
func (t *tracked) leftToMerge(m machine.Machine, u *usage) (from, to []byte) {
	if !u.enlisted {
		return nil, nil
	}
	if state := t.restoreState(u.hash); state.Stage != control.Clearing || state.ID != t.staging(u.name).ID {
		return nil, nil
	}
	return verbatimRows(m)
}

// merge deletes the verbatim rows that the backup lacks, up to the end of a page or, with last,
// to theirs. It returns the rows of the page that must be written. If there is more to delete
// than fits a step, it is not complete and must be repeated.
func (s *staging) merge(m machine.Machine, page control.RestorePage, last bool) (differing control.RestorePage, complete bool) {
	lo, hi := verbatimRows(m)
	if bytes.Compare(s.merged, lo) > 0 {
		lo = s.merged
	}
	if n := len(page); n > 0 && bytes.Compare(page[n-1].Key, hi) < 0 {
		hi = slices.Concat(page[n-1].Key, []byte{0})
	}
	if len(page) == 0 && !last || bytes.Compare(lo, hi) >= 0 {
		return page, true
	}
	rows := s.t.metered(s.name)
	from, to := rows.bounds(lo, hi)
	rows.Pay(seekCost + len(page))
	var stale deletionStep
	s.t.store.Compare(from, to, func(stored []byte, length int, has func([]byte) bool) bool {
		key := stored[len(rows.prefix):]
		for len(page) > 0 && bytes.Compare(page[0].Key, key) < 0 {
			differing, page = append(differing, page[0]), page[1:]
		}
		if len(page) == 0 || !bytes.Equal(page[0].Key, key) {
			return stale.add(rows, stored, length)
		}
		// A value of several pages is always written. Its later parts lie below lo.
		if !page[0].Continued && has(page[0].Value) {
			page = page[1:]
		}
		return true
	})
	for _, key := range stale.keys {
		rows.Delete(key)
	}
	if stale.more {
		return nil, false
	}
	s.merged = hi
	s.save()
	return append(differing, page...), true
}
