package exec

import (
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

// Supervisor follows the slots that are replayed on a state which has lost rows; see offline.Mending.
// A running group has none. What it reads and writes for itself costs nothing, or else the slot
// would postpone work that the old group has done.
type Supervisor interface {
	// Enter precedes each request, expiry and commit in a keyspace, and reports whether that is damaged.
	// Only then are Repeat, BeforeExpire and Commit called.
	Enter(e Editor, keyspace []byte) (damaged bool)
	// Admitted follows the check of a request's session.
	Admitted(a Admission)
	// Repeat runs an operation by calling execute, or leaves it out. It reports whether the effect is
	// certain to be the one that the operation had in the old group.
	Repeat(rows machine.Rows, call machine.Call, execute func() ([]byte, message.ReplyStatus)) (
		result []byte, status message.ReplyStatus, certain bool)
	// BeforeExpire precedes machine.Timed.Expire.
	BeforeExpire(keyspace []byte, rows machine.Rows, time int64)
	// Commit applies the part of a transaction by calling commit, or leaves it out.
	Commit(rows machine.Rows, call machine.Call, commit func())
	// HoldsSplit reports whether the group's split must take no step.
	HoldsSplit(SplitProgress) bool
	// Executed follows a slot, which may have changed some keyspaces.
	Executed(e Editor, changed [][]byte)
}

// Supervise names the Supervisor of the following slots. It may be nil.
func (x *Executor) Supervise(s Supervisor) { x.supervisor = s }

// Admission is what its session has decided about a request. It is valid only during Supervisor.Admitted.
type Admission struct {
	Request *message.Request
	Runs    bool
	Lapsed  bool // its session has no record, and counts as expired

	slot Editor
}

// Vacant reports whether the request's keyspace is empty, or the unfinished copy of a shard.
func (a Admission) Vacant() bool {
	t, keyspace := a.slot.t, a.Request.Keyspace
	return t.storedUsage(keyspace).unborn || t.scope(keyspace, partMachine).empty()
}

// Call returns what the machine would get for the request, without an operation.
func (a Admission) Call() (machine.Rows, machine.Call) {
	call := a.slot.x.authority().orderedCall(a.slot.t, a.Request)
	return a.slot.t.metered(a.Request.Keyspace), call
}

// SplitProgress is how far the group has come in a directory.Split. It is zero before the first step.
type SplitProgress struct {
	Task     uint64
	Next     int      // the shard of the order to choose next
	Building bool     // the children of a shard are being named or filled
	Names    [][]byte // that shard, and then its children
}

// progress may be called on a nil s.
func (s *splitting) progress() SplitProgress {
	if s == nil {
		return SplitProgress{}
	}
	return SplitProgress{s.task, s.next, s.stage == stageNaming || s.stage == stageCopying, s.names}
}

// keyspaceCalls calls the machine for one keyspace in a slot.
type keyspaceCalls struct {
	supervisor Supervisor // nil unless the keyspace is damaged
}

// callsIn must precede the slot's first look at the keyspace, whose rows the Supervisor may repair.
func (x *Executor) callsIn(t *tracked, keyspace []byte) (k keyspaceCalls) {
	if x.supervisor == nil {
		return k
	}
	cost := t.cost
	if x.supervisor.Enter(Editor{x, t}, keyspace) {
		k.supervisor = x.supervisor
	}
	t.cost = cost
	return k
}

func (x *Executor) tellAdmission(t *tracked, q *message.Request, s *session) {
	if x.supervisor != nil {
		cost, lapsed := t.cost, s.fresh && s.status == message.Expired
		x.supervisor.Admitted(Admission{Request: q, Runs: s.verdict == verdictRun, Lapsed: lapsed, slot: Editor{x, t}})
		t.cost = cost
	}
}

func (k keyspaceCalls) execute(m machine.Machine, rows *scoped, call machine.Call) ([]byte, message.ReplyStatus) {
	if k.supervisor == nil {
		return executeLimited(m, rows, call)
	}
	return k.repeat(m, rows, call)
}

// repeat is a function of its own, because what its closure uses is allocated on entry.
func (k keyspaceCalls) repeat(m machine.Machine, rows *scoped, call machine.Call) ([]byte, message.ReplyStatus) {
	t := rows.t
	cost, replaced := t.cost, t.replaced
	execute := func() ([]byte, message.ReplyStatus) { return executeLimited(m, rows, call) }
	result, status, certain := k.supervisor.Repeat(rows, call, execute)
	if !certain {
		t.cost, t.replaced = cost, replaced
	}
	return result, status
}

func (k keyspaceCalls) expire(m machine.Timed, rows *scoped, time int64) {
	if k.supervisor != nil {
		cost := rows.t.cost
		k.supervisor.BeforeExpire(rows.name, rows, time)
		rows.t.cost = cost
	}
	m.Expire(rows, time)
}

func (k keyspaceCalls) commitPart(m twophase.Machine, rows *scoped, call machine.Call, second int64) {
	if k.supervisor == nil {
		m.CommitPart(rows, call, second)
	} else {
		k.repeatCommit(m, rows, call, second)
	}
}

func (k keyspaceCalls) repeatCommit(m twophase.Machine, rows *scoped, call machine.Call, second int64) {
	k.supervisor.Commit(rows, call, func() { m.CommitPart(rows, call, second) })
}
