package contract

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/machine"
)

const (
	witnessCalls = 101 // after so many calls the witness starts again, as a replica may
	probeEvery   = 32  // ordered steps between two probes of deletion, restore and recovery
	lastTimers   = 8   // that fire after the run
	suspects     = 16  // recent calls that are examined before a contract is blamed
)

// Reference runs the ordered steps of one run on rows in memory. Its size is bounded by the run's.
type Reference struct {
	*Subject
	// LeaseLag is by how many milliseconds Call.Time is ahead of the lease clock of a
	// machine.Leased, as it is in a keyspace that has moved.
	LeaseLag int64

	main    machine.Machine // of the current release
	witness machine.Machine // repeats each of its calls
	release *Release        // of the witness

	rows    table
	calls   []record       // all that main has answered, in order
	ordered []orderedStep  // in order
	reads   []machine.Call // the newest different ones, at most keptReads

	lastOperation machine.Call
}

// orderedStep is an Execute or an Expire, and the Due after it.
type orderedStep struct{ main, due record }

// NewReference returns one with no rows.
func NewReference(s *Subject) *Reference { return &Reference{Subject: s, main: s.Current.New()} }

// do calls a method twice, and ends the run unless both calls keep the rules and agree.
func (r *Reference) do(m *method, rows table, call machine.Call) record {
	st := &step{m, call}
	rec := r.try(r.main, rows, st, false)
	if rec.fault != nil {
		panic(rec.fault)
	}
	if !rec.present {
		return rec
	}
	release := r.Current
	if r.Previous.supports(call.MachineVersion) {
		release = r.Previous
	}
	if release != r.release || len(r.calls)%witnessCalls == 0 {
		r.witness, r.release = release.New(), release
	}
	r.compare(rec, r.try(r.witness, rows, st, true).outcome, release)
	r.calls = append(r.calls, rec)
	return rec
}

// compare ends the run if an instance of a release has had another outcome than main.
func (r *Reference) compare(want record, got outcome, release *Release) {
	if release == r.Current && !want.equal(got) || release != r.Current && !want.step.compatible(want.outcome, got) {
		panic(r.diagnose(want, got))
	}
}

// fail ends the run for a broken contract. A machine that is not deterministic breaks contracts
// by accident, so that cause is ruled out first.
func (r *Reference) fail(k kind, format string, args ...any) {
	for _, rec := range r.calls[max(0, len(r.calls)-suspects):] {
		if f := r.explain(r.Current, rec); f != nil {
			panic(f)
		}
		r.compare(rec, r.try(r.Current.New(), rec.before, rec.step, false).outcome, r.Current)
	}
	panic(k.fault(format, args...))
}

// at returns the nth ordered step, which a replica has reached. It runs the step if that is the first to.
func (r *Reference) at(n int, st *step) orderedStep {
	if n == len(r.ordered) {
		r.order(st)
	}
	if have := r.ordered[n].main.step; have.method != st.method || have.call.Time != st.call.Time || !bytes.Equal(have.call.Op, st.call.Op) {
		panic(kind{name: "a fault of Tagma"}.fault("One replica runs %s where another runs %s.", st, have))
	}
	return r.ordered[n]
}

// order runs an Execute or an Expire and checks every contract that it bears on.
func (r *Reference) order(st *step) {
	call := st.call
	call.Op, call.Keyspace = bytes.Clone(call.Op), bytes.Clone(call.Keyspace)
	rec := r.do(st.method, r.rows, call)
	r.rows = rec.after
	r.ordered = append(r.ordered, orderedStep{rec, r.do(due, r.rows, bare(call))})
	if st.method == execute {
		r.lastOperation = call
		r.checkRead(rec)
		r.checkSaver(rec)
		r.do(isLogin, nil, unordered(call))
	} else {
		r.checkExpiry(rec)
	}
	r.checkChange(rec)
	if len(r.ordered)%probeEvery == 0 {
		r.probe()
	}
}

// Execute orders an operation without a group, in a slot of its own, and returns its result. It
// follows the group's last one. The header takes effect before the operation.
func (r *Reference) Execute(h Header, principal [32]byte, op []byte) []byte {
	call := r.lastOperation
	call.Time = r.now() + 1 + max(0, h.SkipMillis)
	if at := r.deadline(); h.SkipMillis == SkipToDeadline {
		call.Time = max(call.Time, at)
	}
	call.Seq, call.Principal, call.Delegate, call.Op = call.Seq+1, principal, h.Delegate, op
	call.MachineVersion = max(r.lastStep().main.step.call.MachineVersion, int(h.Version))
	for i := 0; i < idleExpiries && r.deadline() != 0 && r.deadline() <= call.Time; i++ {
		r.expire(call)
	}
	r.order(&step{execute, call})
	return r.lastStep().main.result
}

func (r *Reference) lastStep() orderedStep { return r.ordered[len(r.ordered)-1] }

func (r *Reference) now() int64 { return r.lastStep().main.step.call.Time }

// deadline returns the time at which Expire is wanted, or 0 if that is never or too far away.
func (r *Reference) deadline() int64 {
	if at := int64(r.lastStep().due.number); at <= r.now()+maxSkipMillis {
		return at
	}
	return 0
}

// expire orders an Expire at the time and the versions of a call.
func (r *Reference) expire(call machine.Call) {
	st := &step{expire, bare(call)}
	st.call.Time = call.Time
	r.order(st)
}

// Finish lets the remaining timers fire, and probes the last state.
func (r *Reference) Finish() {
	for i := 0; i < lastTimers && r.deadline() != 0; i++ {
		call := r.lastStep().main.step.call
		call.Time = max(call.Time, r.deadline())
		r.expire(call)
	}
	r.probe()
}

// Repeat makes all calls again on a new instance, in another year: the past or the future.
func (r *Reference) Repeat(future bool) {
	m, differs := r.Current.New(), -1
	var got outcome
	r.Freeze(func(leap func()) {
		for i := 0; future && i < leaps-1; i++ {
			leap()
		}
		differs = slices.IndexFunc(r.calls, func(rec record) bool {
			got = r.try(m, rec.before, rec.step, false).outcome
			return !rec.equal(got)
		})
	})
	if differs >= 0 {
		panic(r.diagnose(r.calls[differs], got))
	}
}

// unordered returns a call as Read gets it.
func unordered(call machine.Call) machine.Call {
	call.Seq, call.Time, call.LeaseLag = 0, 0, 0
	return call
}

// bare returns the call of a method that gets only rows.
func bare(call machine.Call) machine.Call {
	return machine.Call{Keyspace: call.Keyspace, Protocol: call.Protocol, MachineVersion: call.MachineVersion}
}
