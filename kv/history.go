package kv

import (
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/wire"
)

// A shard compacts itself, because no client knows all shards of a table as they split. It notes
// its revision when it changes, and compacts to that one period later (machine.HistoryOf). History
// thus lasts for one to two periods, and a shard that does not change does no work.
//
//	note  65 → revision 8, time 8, due 8
const tagNote = 65

var noteKey = []byte{tagNote}

// note is a revision that was the present one at a time of the lease clock.
type note struct {
	revision, time int64
	due            int64 // by the period in force when it was written; Due cannot see a later one
}

func readNote(rows machine.Rows) (n note, ok bool) {
	value, ok := rows.Get(noteKey)
	if !ok {
		return n, false
	}
	r := wire.NewReader(value)
	if n = (note{r.I64(), r.I64(), r.I64()}); r.Done() != nil {
		panic("kv: the row of the next compaction is corrupt")
	}
	return n, true
}

func (n note) write(rows machine.Rows) {
	var w wire.Writer
	w.I64(n.revision)
	w.I64(n.time)
	w.I64(n.due)
	rows.Set(noteKey, w.B)
}

// noteRevision follows a change of a shard.
func (s *store) noteRevision() {
	period := machine.HistoryOf(s.rows)
	if period == 0 {
		return
	}
	if n, ok := readNote(s.rows); !ok {
		note{s.revision, s.now, s.now + period}.write(s.rows)
	} else if n.due != n.time+period {
		note{n.revision, n.time, n.time + period}.write(s.rows)
	}
}

// orCompactionDue returns the earlier of a due time and that of a shard's compaction; 0 is never.
func orCompactionDue(rows machine.Rows, due int64) int64 {
	if n, ok := readNote(rows); ok && (due == 0 || n.due < due) {
		return n.due
	}
	return due
}

// compactHistory compacts a shard if that is due.
func compactHistory(rows machine.Rows, time int64) {
	n, ok := readNote(rows)
	if !ok || time < n.due {
		return
	}
	period := machine.HistoryOf(rows)
	if time < n.time+period {
		note{n.revision, n.time, n.time + period}.write(rows)
		return
	}
	if rows.Delete(noteKey); period == 0 {
		return
	}
	before := readHead(rows)
	s := newStore(rows, before, machine.Call{Time: time, Protocol: machine.ProtocolOf(rows)})
	_, _ = s.compact(Compact{Revision: n.revision}) // refused only if a client has compacted that far
	if s.commit(before); s.revision > n.revision {
		s.noteRevision()
	}
}
