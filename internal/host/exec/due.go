package exec

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/machine"
)

// What falls due in a machine.Timed is noted under the keyspace without a name, which
// no client can use:
//
//	0 | keyspace        → time 8
//	1 | time 8 keyspace → nothing
//
// So is the twophase.Agenda of each ledger. Its times are agreed time.
//
//	2 | time 8 keyspace → nothing: its outcomes expire then
//	3 | zero 8 keyspace → nothing: it has open transactions
const (
	rowDueOf      = 0
	rowDueAt      = 1
	rowLedgerDue  = 2
	rowLedgerOpen = 3

	indexHead = 1 + 8 // bytes of an entry before its keyspace

	mostDue = 64 // keyspaces in which something expires in one slot
)

// NextSlot returns the earliest of Due, SweepDue and the time of a deferred boundary.
func (x *Executor) NextSlot(pausedUntil int64) int64 {
	return earlier(earlier(x.Due(pausedUntil), x.SweepDue()), x.boundaryDue())
}

// Due is the time of the clocks at which something other than a session falls due next, 0 if nothing does.
// The machine's deadlines count from pausedUntil on, which is 0 or a time like DueWork.Now.
func (x *Executor) Due(pausedUntil int64) int64 {
	if x.state.Partial {
		return 0
	}
	due := x.nextDue()
	if _, timed := x.Machine.(machine.Timed); !timed {
		due = 0
	} else if due != 0 {
		due = max(due, pausedUntil)
	}
	return x.authority().wakeTime(due)
}

// nextDue looks for it in the rows only after a slot that may have changed it.
func (x *Executor) nextDue() int64 {
	d := &x.state.derived
	if d.dueAfter != x.state.Seq+1 {
		d.dueAfter, d.due, d.ledgersDue = x.state.Seq+1, x.firstDue(rowDueAt), x.firstDue(rowLedgerDue)
		d.uploads = x.hasUploads()
	}
	return d.due
}

func (x *Executor) firstDue(index byte) int64 {
	for at := range x.dueRows(x.track().scope(nil, partMachine), index, 1<<62) {
		return at
	}
	return 0
}

func indexKey(index byte, at int64, keyspace []byte) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{index}, uint64(at)), keyspace...)
}

// dueRows yields keyspaces in which something falls due, the first first.
func (x *Executor) dueRows(rows *scoped, index byte, until int64) func(yield func(at int64, keyspace []byte) bool) {
	return func(yield func(int64, []byte) bool) {
		rows.Scan([]byte{index}, indexKey(index, until+1, nil), func(key, _ []byte) bool {
			_, served := x.authority().serves(key[9:])
			return !served || yield(int64(binary.BigEndian.Uint64(key[1:])), key[9:])
		})
	}
}

// expire does what is due at the agreed time, and returns the keyspaces in which
// something was; next is when something fell due next before the slot.
func (x *Executor) expire(t *tracked, next int64) (due [][]byte) {
	m, ok := x.Machine.(machine.Timed)
	now := x.authority().indexTime()
	if !ok || next == 0 || next > now {
		return nil
	}
	if t.has(protocol.ChargedWork) {
		return x.expireInTurns(t, m, now)
	}
	for _, keyspace := range x.dueRows(t.scope(nil, partMachine), rowDueAt, now) {
		if due = append(due, slices.Clone(keyspace)); len(due) == mostDue {
			break
		}
	}
	x.expireIn(t, m, due)
	return due
}

// expireIn takes one step of what is due in each of some keyspaces.
func (x *Executor) expireIn(t *tracked, m machine.Timed, due [][]byte) {
	t.expiring = &t.report.Due
	for _, keyspace := range due {
		if !t.spent() && !t.hidden(keyspace, t.control) && !(t.yields && t.purges(keyspace)) && !t.commits.paused(keyspace) {
			t.running = keyspace
			before := t.cost
			x.callsIn(t, keyspace).expire(m, t.metered(keyspace), x.authority().deadlineTime(keyspace))
			t.expiring.stepped(keyspace, t.cost-before)
			t.report.deferred(DeferredWork{Keyspace: keyspace, Cost: t.cost - before})
		} else {
			t.expiring.Skipped = true
		}
	}
	t.continueDeletions(m, due)
	t.expiring = nil
}

// noteDue looks at keyspaces that may have changed for when something falls due.
func (x *Executor) noteDue(t *tracked, changed [][]byte) {
	same := t.commits == nil || !t.commits.rescheduled
	if m, ok := x.Machine.(machine.Timed); ok {
		for _, keyspace := range changed {
			if clock, served := x.authority().serves(keyspace); served && !bytes.Equal(keyspace, pbft.ClusterKeyspace) {
				same = !noteDue(t, m, keyspace, clock) && same
			}
		}
	}
	if same && !t.restaged {
		x.state.derived.dueAfter = x.state.Seq + 1
	}
}

// noteDue reports whether that has changed.
func noteDue(t *tracked, m machine.Timed, keyspace []byte, clock group.Clock) bool {
	var at int64
	if u := t.storedUsage(keyspace); !u.deleting && !u.closed(t.control) {
		at = t.commits.afterPause(keyspace, clock.When(m.Due(t.scope(keyspace, partMachine))))
	} else if u.deleting && t.has(protocol.Drops) && !t.loading(sha256.Sum256(keyspace)) {
		at = 1 // at once, for continueDeletions
	}
	rows, of := t.scope(nil, partMachine), append([]byte{rowDueOf}, keyspace...)
	old := int64(0)
	if value, ok := rows.Get(of); ok {
		old = int64(binary.BigEndian.Uint64(value))
	}
	if at == old {
		return false
	}
	if old != 0 {
		rows.Delete(indexKey(rowDueAt, old, keyspace))
	}
	if at == 0 {
		rows.Delete(of)
		return true
	}
	rows.Set(indexKey(rowDueAt, at, keyspace), nil)
	rows.Set(of, binary.BigEndian.AppendUint64(nil, uint64(at)))
	return true
}
