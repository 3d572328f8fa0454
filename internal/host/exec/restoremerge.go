package exec

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/machine"
)

// This file shortens the time for which a keyspace is unavailable while a staged restore replaces it with a
// backup.
//
// A backup usually shares most rows with the keyspace that it replaces. Deleting them all and writing them
// again would give the same data, but cost far more writes and compaction. So the restore does not clear the
// "verbatim" rows: the range of rows that the machine stores exactly as the backup has them. It merges each
// page of the backup, a run of rows in key order, into them:
//
//  1. merge compares the page with the stored rows up to the page's last key. It deletes the rows that the
//     backup lacks, in bounded steps, and notes those that are already equal.
//  2. restoreMerged gives the machine every row of the page as usual, but drops the writes that would change
//     nothing. If the machine does not write a row, the stored one is deleted.
//  3. After the last page, merge deletes the remaining verbatim rows. No row of the old data thus survives
//     unless the backup has it.
//
// For example, the keyspace has the rows a=1, b=2, c=3 and e=5, and the backup's only page has a=1, c=9 and
// d=4. Step 1 deletes b and finds a equal. Step 2 writes only c and d, and step 3 deletes e.
//
// See docs/internals/protocol/restores.md.

// verbatimRows returns nil bounds if a machine has none. See kv.Machine.VerbatimRows.
func verbatimRows(m machine.Machine) (from, to []byte) {
	if v, ok := m.(interface{ VerbatimRows() (from, to []byte) }); ok {
		return v.VerbatimRows()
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

// merge deletes the verbatim rows that the backup lacks, up to the page's last key or, if last is set, up to
// the end of the verbatim range. It returns the keys of the page whose rows are already stored. If there is
// more to delete than fits one step, complete is false and the call must be repeated.
func (s *staging) merge(m machine.Machine, page control.RestorePage, last bool) (equal [][]byte, complete bool) {
	lo, hi := verbatimRows(m)
	if bytes.Compare(s.merged, lo) > 0 {
		lo = s.merged
	}
	if n := len(page); n > 0 && bytes.Compare(page[n-1].Key, hi) < 0 {
		hi = slices.Concat(page[n-1].Key, []byte{0})
	}
	if len(page) == 0 && !last || bytes.Compare(lo, hi) >= 0 {
		return nil, true
	}
	rows := s.t.metered(s.name)
	from, to := rows.bounds(lo, hi)
	rows.Pay(seekCost + len(page))
	var stale deletionStep
	s.t.store.Compare(from, to, func(stored []byte, length int, has func([]byte) bool) bool {
		key := stored[len(rows.prefix):]
		for len(page) > 0 && bytes.Compare(page[0].Key, key) < 0 {
			page = page[1:]
		}
		if len(page) == 0 || !bytes.Equal(page[0].Key, key) {
			return stale.add(rows, stored, length)
		}
		// A value of several pages is always written. Its later parts lie below lo.
		if !page[0].Continued && has(page[0].Value) {
			equal = append(equal, page[0].Key)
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
	return equal, true
}

// mergingRestorer gives a machine every row of a page, but skips the writes that change nothing. A machine that
// embeds another thus still sees the whole backup, and reaches the same state root as the embedded one if it
// writes the same rows.
type mergingRestorer struct {
	machine.Restorer
	rows     *scoped
	from, to []byte   // of the verbatim rows
	equal    [][]byte // the rest of merge's result, ascending
}

// restoreMerged restores a page after its merge.
func (s *staging) restoreMerged(m machine.Machine, page control.RestorePage, equal [][]byte) {
	r := &mergingRestorer{Restorer: m.(machine.Restorer), rows: s.t.metered(s.name), equal: equal}
	r.from, r.to = verbatimRows(m)
	s.t.restorePage(r, s.name, page)
}

// RestoreRow implements machine.Restorer.
func (r *mergingRestorer) RestoreRow(rows machine.Rows, key, value []byte) {
	if bytes.Compare(key, r.from) < 0 || bytes.Compare(key, r.to) >= 0 {
		r.Restorer.RestoreRow(rows, key, value)
		return
	}
	row := &mergedRow{scoped: r.rows, rowKey: key, rowValue: value}
	if row.equal = len(r.equal) > 0 && bytes.Equal(r.equal[0], key); row.equal {
		r.equal = r.equal[1:]
	}
	r.Restorer.RestoreRow(row, key, value)
	if !row.written {
		row.Delete(key)
	}
}

// mergedRow is a keyspace's rows while the machine restores one that may still exist.
type mergedRow struct {
	*scoped
	rowKey, rowValue []byte // in the backup
	equal            bool   // the stored row has that value
	written          bool
}

// Set implements machine.Rows.
func (r *mergedRow) Set(key, value []byte) {
	if bytes.Equal(key, r.rowKey) {
		r.written, r.equal = true, r.equal && bytes.Equal(value, r.rowValue)
		if r.equal {
			return
		}
	}
	r.scoped.Set(key, value)
}

// Add implements machine.Rows. The machine cannot know that the row exists.
func (r *mergedRow) Add(key, value []byte) { r.Set(key, value) }

// Delete implements machine.Rows.
func (r *mergedRow) Delete(key []byte) {
	r.equal = r.equal && !bytes.Equal(key, r.rowKey)
	r.scoped.Delete(key)
}
