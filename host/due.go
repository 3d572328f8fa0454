package host

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
)

// What falls due in a machine.Timed is noted under the keyspace without a name, which
// no client can use:
//
//	0 | keyspace        → time 8
//	1 | time 8 keyspace → nothing
const (
	rowDueOf = 0
	rowDueAt = 1

	mostDue = 64 // keyspaces in which something expires in one slot
)

// Due implements pbft.Judge: it is the time of the clocks at which something falls due
// next, 0 if nothing does. Drivers begin a round then, though nobody asks for one.
func (h *Host) Due() int64 {
	if h.state.partial || h.replica == nil {
		return 0
	}
	var due, own int64
	if _, timed := h.o.Machine.(machine.Timed); timed {
		due = h.nextDue()
	}
	if s := h.controlled(); s != nil {
		own = s.Due()
	}
	if s := h.leaseClocks(); s != nil {
		due = s.WallTime(due)
	}
	return min(cmp.Or(due, own), cmp.Or(own, due))
}

// leaseClocks returns the control state if the due index is in its running time, and nil
// if the index is in agreed time.
func (h *Host) leaseClocks() *group.State {
	if _, leased := h.o.Machine.(machine.Leased); leased {
		return h.controlled()
	}
	return nil
}

// nextDue looks for it in the rows only after a slot that may have changed it.
func (h *Host) nextDue() int64 {
	if h.dueAfter != h.state.seq+1 {
		h.dueAfter, h.due = h.state.seq+1, 0
		for at := range h.dueRows((&tracked{store: h.rows}).scope(nil, partMachine), 1<<62) {
			h.due = at
			break
		}
	}
	return h.due
}

// Wakes reports whether a Begin is wanted at the next tick.
func (h *Host) Wakes() bool {
	return h.eff.Wake || h.bye != nil || h.stateSync.wanted != nil || len(h.serving.queue) > 0 || h.proofs.waiting > 0 || h.defrag.busy()
}

// dueRows yields keyspaces in which something falls due, the first first.
func (h *Host) dueRows(rows *scoped, until int64) func(yield func(at int64, keyspace []byte) bool) {
	return func(yield func(int64, []byte) bool) {
		rows.Scan([]byte{rowDueAt}, binary.BigEndian.AppendUint64([]byte{rowDueAt}, uint64(until+1)), func(key, _ []byte) bool {
			_, served := h.serves(key[9:])
			return !served || yield(int64(binary.BigEndian.Uint64(key[1:])), key[9:])
		})
	}
}

// expire does what is due at the agreed time, and returns the keyspaces in which
// something was; next is when something fell due next before the slot.
func (h *Host) expire(t *tracked, next int64) (due [][]byte) {
	m, ok := h.o.Machine.(machine.Timed)
	now := h.state.time
	if s := h.leaseClocks(); s != nil {
		now = s.Running(now)
	}
	if !ok || next == 0 || next > now {
		return nil
	}
	for _, keyspace := range h.dueRows(t.scope(nil, partMachine), now) {
		if due = append(due, slices.Clone(keyspace)); len(due) == mostDue {
			break
		}
	}
	for _, keyspace := range due {
		if !t.spent() && !t.deleting(keyspace) {
			m.Expire(t.metered(keyspace), h.deadlineTime(keyspace))
		}
	}
	t.continueDeletions(m, due)
	return due
}

// noteDue looks at keyspaces that may have changed for when something falls due.
func (h *Host) noteDue(t *tracked, changed [][]byte) {
	same := true
	if m, ok := h.o.Machine.(machine.Timed); ok {
		for _, keyspace := range changed {
			if clock, served := h.serves(keyspace); served && !bytes.Equal(keyspace, pbft.ClusterKeyspace) {
				same = !noteDue(t, m, keyspace, clock) && same
			}
		}
	}
	if same {
		h.dueAfter = h.state.seq + 1
	}
}

// noteDue reports whether that has changed.
func noteDue(t *tracked, m machine.Timed, keyspace []byte, clock group.Clock) bool {
	var at int64
	if !t.deleting(keyspace) {
		at = clock.When(m.Due(t.scope(keyspace, partMachine)))
	} else if t.protocol >= protocol.V3 {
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
	row := func(at int64) []byte {
		return append(binary.BigEndian.AppendUint64([]byte{rowDueAt}, uint64(at)), keyspace...)
	}
	if old != 0 {
		rows.Delete(row(old))
	}
	if at == 0 {
		rows.Delete(of)
		return true
	}
	rows.Set(row(at), nil)
	rows.Set(of, binary.BigEndian.AppendUint64(nil, uint64(at)))
	return true
}
