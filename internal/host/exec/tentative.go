package exec

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/invariants"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// maxTentativeCost ends a tentative execution, so that only cheap batches run twice: about 4,000
// scanned rows, or 256 KiB. No result depends on it.
const maxTentativeCost = 1 << 12

// tentativeRun is one execution on a scratch copy.
type tentativeRun struct {
	exceeded bool // limitTentative has panicked; the machine may have hidden or replaced that panic
}

// Tentative returns the Done replies that Execute will give if the batch commits in the next slot, and
// changes nothing. It returns none for a batch that must wait for its commit.
//
// Departure: [PBFT99 §5.1] keeps the tentative state and rolls it back after a view change. Here the
// batch runs on a scratch copy and again when it commits, so nothing can see an uncommitted write.
func (x *Executor) Tentative(o *pbft.Ordered) []Reply {
	if o.MayEnd || x.state.Partial || uint64(o.Seq) != x.state.Seq+1 || !x.hasMachine() {
		return nil
	}
	scratch := x.scratch()
	if scratch == nil {
		return nil
	}
	if invariants.Enabled() {
		defer footprintOf(x).assertUnchanged(x)
	}
	defer scratch.state.Rows.EndReads()
	defer func() {
		if scratch.tentative.exceeded {
			_ = recover()
		}
	}()
	t, _ := scratch.executeRequests(o)
	if t.tentative.exceeded || x.state.Rows.Err() != nil || slices.ContainsFunc(t.usages, (*usage).awaitsCommit) {
		return nil
	}
	return slices.DeleteFunc(scratch.out.Replies, func(r Reply) bool { return r.Status != message.Done })
}

// scratch returns an Executor of a copy of the state, or nil if the control state allows none.
func (x *Executor) scratch() *Executor {
	control := x.Control()
	s := &Executor{Options: x.Options, epoch: x.epoch, tentative: &tentativeRun{}, state: &State{Record: x.state.Record, derived: x.state.derived}}
	if control != nil {
		copied := control.Scratch()
		if copied == nil {
			return nil
		}
		s.state.derived.control = &controlled{s, copied}
	}
	s.state.Rows = x.state.Rows.Overlay()
	return s
}

// awaitsCommit reports whether the slot has done more in a keyspace than read and write rows. Clients
// of transactions, deletions and defragmentations rely on work that only the commit starts.
func (u *usage) awaitsCommit() bool { return u.ledger != nil || u.deleting || u.defragment }

// limitTentative ends a tentative execution that has cost too much. Only a panic stops a machine early.
func (t *tracked) limitTentative() {
	if t.tentative != nil && t.cost > maxTentativeCost {
		t.tentative.exceeded = true
		panic("exec: too expensive for a tentative execution")
	}
}

// Tentative reports whether the rows are a scratch copy. The simulators do not count such calls.
func (s *scoped) Tentative() bool { return s.t.tentative != nil }
