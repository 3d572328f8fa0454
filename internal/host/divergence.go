package host

import (
	"bytes"
	"fmt"
	"iter"
	"maps"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// When the states of correct replicas differ, f+1 of them can acknowledge results that the group does not keep. A
// restart with one program executes the last slots again, so it may refuse an acknowledged write, and give its
// revision or token to another. Clients must not go on as if nothing had happened. So:
//
//  1. A member that knows of such results states a rollback. It knows of them from the verdict NoQuorum, or if
//     f+1 members have signed against a quorum. A group that has stopped serving still orders these statements.
//  2. In the slot of a quorum's last statement, the versions of all keyspaces jump, and their history is compacted,
//     which gives every watcher an error. Earlier requests that are repeated get an unknown outcome.
//  3. That slot is in the log, so it is executed again with whichever program the members are restarted. A restarted
//     member signs no earlier state, and so the group cannot serve without the jump.
//
// For example, slot 10 is stable. Two members give token 5 to a write in slot 11, which the other two refuse. The
// group stops at slot 12, and rolls back in slot 13. After a restart with the old program, that write is refused
// everywhere. The next token is about 10^12, and a follower that has seen the write's event must read again.
//
// A machine that is no machine.Bumper cannot jump. Its restarted members sign only
// with Options.AcceptRollback.

// OwesRollback reports whether this member should state a rollback.
func (p Plane) OwesRollback() bool {
	if p.Retired() {
		return false
	}
	h := p.h
	suspect := h.replica.Disputed() // a rollback must come after this slot
	if h.divergence().NoQuorum {
		suspect = max(h.Stable(), 1)
	}
	return suspect != 0 && h.exec.LastRollback() <= suspect && h.exec.CanRollBack()
}

// Disputed is pbft.Replica.Disputed, or 0 if the replica is Retired.
func (p Plane) Disputed() message.Seq {
	if p.Retired() {
		return 0
	}
	return p.h.replica.Disputed()
}

// guardResults withholds a restarted replica's checkpoint of a slot, unless a rollback lies between the stable one and it.
func (h *Host) guardResults(seq message.Seq) {
	if !h.diverged() || (h.o.AcceptRollback && !h.exec.CanRollBack()) {
		return
	}
	if last := h.exec.LastRollback(); last <= h.Stable() || last > seq {
		h.replica.Withhold(seq)
	}
}

// ordersWhileDiverged reports whether a request is a statement of the one rollback that the group
// needs. Its log does not shrink, so a faulty member must not fill it with statements of further ones.
func (h *Host) ordersWhileDiverged(q *message.Request) bool {
	return h.exec.LastRollback() <= h.Stable() && h.exec.StatesRollback(q)
}

// Divergence returns what a running replica knows about states that differ in its group.
func (p Plane) Divergence() pbft.Divergence { return p.h.divergence() }

func (h *Host) divergence() pbft.Divergence {
	if h.replica == nil {
		return pbft.Divergence{}
	}
	return h.replica.Divergence()
}

// diverged reports whether this replica's results must not reach a client.
func (h *Host) diverged() bool { return h.divergence().Seq != 0 }

// refuseDiverged tells a client why it gets no answer, and reports whether that is so. The refusal
// is no outcome: an operation that was ordered before the verdict has executed.
func (h *Host) refuseDiverged(client auth.PublicKey, keyspace []byte) bool {
	if h.diverged() && !bytes.Equal(keyspace, pbft.ClusterKeyspace) {
		h.refuse(client, 0, keyspace, control.Diverged)
	}
	return h.diverged()
}

// describeDivergence returns the message.Report.State of a replica with a verdict. Equal roots show an operator which replicas agree.
func (h *Host) describeDivergence() string {
	d := h.divergence()
	text := fmt.Sprintf("%s for slot %d", control.Outvoted, d.Seq)
	if d.NoQuorum {
		text = fmt.Sprintf("%s after slot %d", control.StatesDiffer, d.Seq)
	}
	if !d.Root.IsZero() {
		text += fmt.Sprintf("; its root is %x", d.Root[:4])
	}
	if d.NoQuorum && !h.exec.CanRollBack() && !h.o.AcceptRollback {
		text += "; " + control.NeedsConsent
	}
	return text
}

// Divergence returns the verdict with which the replica's log ends.
func (r *Remains) Divergence() pbft.Divergence { return r.logs[len(r.logs)-1].Divergence() }

// OpenDiverged is OpenRemains that compares only the roots that a quorum has signed, and not the
// replica's own later ones. It is for a replica whose execution cannot be repeated.
func OpenDiverged(o Options, rec Recovery) (*Remains, error) {
	r, err := loadRemains(o, rec)
	if err != nil {
		return nil, err
	}
	stable, _ := r.logs[len(r.logs)-1].Kept()
	maps.DeleteFunc(r.signed.roots, func(seq message.Seq, _ wire.Digest) bool { return seq > stable })
	return r, r.bringTo(&o, everySlot)
}

// RowDifference is a row in which two states differ.
type RowDifference struct {
	Keyspace string      // empty if the state lacks its name
	Hash     wire.Digest // of that name
	Key      []byte      // as the machine knows it; nil for a row of the clients' sessions
	Values   [2][]byte   // nil where the row is missing
}

// FirstDifference returns the first of the machine's rows in which two states differ. If those are equal, it returns
// the first other row that differs, such as a cached result, or nil. It reads both states up to that row.
func (r *Remains) FirstDifference(other *Remains) (*RowDifference, error) {
	var first *RowDifference
	for key, values := range differences(r.state.Rows, other.state.Rows) {
		holder := r
		if values[0] == nil {
			holder = other
		}
		store := holder.state.Rows.Stored()
		_, row, ok := exec.LocateRow(store, key)
		if ok && (row != nil || first == nil) {
			hash := wire.Digest(key[1:])
			first = &RowDifference{string(exec.KeyspaceName(store, hash)), hash, bytes.Clone(row), values}
		}
		if row != nil {
			break
		}
	}
	if err := r.state.Err(); err != nil {
		return nil, err
	}
	return first, other.state.Err()
}

// differences yields the keys under which two engines differ, ascending, with their values.
func differences(a, b *engine.Engine) iter.Seq2[[]byte, [2][]byte] {
	return func(yield func([]byte, [2][]byte) bool) {
		next, stop := iter.Pull2(replicatedRows(b))
		defer stop()
		theirs, value, more := next()
		for ours, own := range replicatedRows(a) {
			for ; more && bytes.Compare(theirs, ours) < 0; theirs, value, more = next() {
				if !yield(theirs, [2][]byte{nil, value}) {
					return
				}
			}
			values := [2][]byte{own, nil}
			if more && bytes.Equal(theirs, ours) {
				values[1] = value
				theirs, value, more = next()
			}
			if (values[1] == nil || !bytes.Equal(own, values[1])) && !yield(ours, values) {
				return
			}
		}
		for more && yield(theirs, [2][]byte{nil, value}) {
			theirs, value, more = next()
		}
	}
}

// replicatedRows yields the rows under the state root, with copies of their values that are never nil.
func replicatedRows(e *engine.Engine) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		e.Scan([]byte{engine.SpaceRows}, []byte{engine.SpaceRows + 1}, false, func(key []byte, _ int, value func() []byte) bool {
			return yield(key, append([]byte{}, value()...))
		})
	}
}
