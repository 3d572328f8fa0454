package kv

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// A shard compacts itself, because no client knows all shards of a table as they split. It notes
// its revision when it changes, and compacts to that one period later (machine.HistoryOf). History
// thus lasts for one to two periods, and a shard without history does no work.
// From protocol version 8 on, it compacts in small steps instead (historysteps.go).
//
// A compaction keeps the tombstones of its own revision. From protocol version 8 on, a shard that is
// idle after a delete therefore skips one revision, and compacts to that after another period.
//
//	note  65 → revision 8, time 8, due 8
const tagNote = 65

// recheckPeriod is how often, in milliseconds, an idle shard with a note looks for a shorter period.
// Replicas call Due only after a request or an Expire, and not when a setting changes.
const recheckPeriod = 60_000

var noteKey = []byte{tagNote}

// note is a revision that was the present one at a time of the lease clock.
type note struct {
	revision, time int64
	due            int64 // see scheduled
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

// scheduled returns the note with the time at which the shard looks at it next.
func (n note) scheduled(rows machine.Rows, period, now int64) note {
	n.due = n.time + period
	if protocol.Has(machine.ProtocolOf(rows), protocol.PromptHistory) {
		n.due = min(n.due, now-now%recheckPeriod+recheckPeriod) // aligned, so that shards share a slot
	}
	return n
}

// noteRevision follows a change of a shard.
func (s *store) noteRevision() {
	if protocol.Has(machine.ProtocolOf(s.rows), protocol.TableHistories) {
		s.startSteps()
		return
	}
	period := machine.HistoryOf(s.rows)
	if period == 0 {
		return
	}
	n, ok := readNote(s.rows)
	if !ok {
		n = note{revision: s.revision, time: s.now}
	}
	if next := n.scheduled(s.rows, period, s.now); next != n {
		next.write(s.rows)
	}
}

// compactionDue returns when compactHistory has work; 0 is never. It takes what readNote
// has returned, because another read would change what Expire costs in released versions.
func compactionDue(rows machine.Rows, h head, n note, noted bool) int64 {
	if protocol.Has(machine.ProtocolOf(rows), protocol.TableHistories) {
		return stepDue(rows, h, n, noted)
	}
	period := machine.HistoryOf(rows)
	switch {
	case period == 0 || !protocol.Has(machine.ProtocolOf(rows), protocol.PromptHistory):
		return n.due
	case noted: // a full shard refuses the change that would reschedule it
		return min(n.due, n.time+period)
	case h.revision > max(h.compacted, 1): // it was written while history was kept for ever, or restored
		return 1 // at once
	}
	return 0
}

// glanceChanges bounds the search for tombstones in Due, which follows every request.
const glanceChanges = 64

// keepsTombstones reports whether a shard is compacted to its present revision, and one of that
// revision's first so many changes has deleted a key.
func keepsTombstones(rows machine.Rows, h head, changes int) (keeps bool) {
	version := machine.ProtocolOf(rows)
	if h.compacted != h.revision || !protocol.Has(version, protocol.ShedTombstones) {
		return false
	}
	s := newStore(rows, h, machine.Call{Protocol: version})
	s.scan(changeKey(h.revision, 0), changeKey(h.revision+1, 0), func(_ []byte, value func() []byte) bool {
		keeps = bytes.HasPrefix(value(), []byte{kindTombstone})
		changes--
		return !keeps && changes > 0
	})
	return keeps || slices.ContainsFunc(s.pending(), func(p *pendingDelete) bool { return p.next.revision == h.revision })
}

// orCompactionDue returns the earlier of a due time and that of a shard's compaction; 0 is never.
func orCompactionDue(rows machine.Rows, h head, due int64) int64 {
	n, noted := readNote(rows)
	if at := compactionDue(rows, h, n, noted); at != 0 && (due == 0 || at < due) {
		return at
	}
	return due
}

// compactHistory compacts a shard if that is due.
func compactHistory(rows machine.Rows, h head, time int64) {
	n, noted := readNote(rows)
	if due := compactionDue(rows, h, n, noted); due == 0 || time < due {
		return
	}
	if !noted {
		n = note{revision: h.revision, time: time}
	}
	if protocol.Has(machine.ProtocolOf(rows), protocol.TableHistories) {
		stepHistory(rows, n, time)
		return
	}
	period := machine.HistoryOf(rows)
	if time < n.time+period {
		n.scheduled(rows, period, time).write(rows)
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
