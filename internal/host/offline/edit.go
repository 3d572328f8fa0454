package offline

import (
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/machine"
)

// slotBytes is how much an edit writes before it saves, which bounds its memory.
const slotBytes = 32 << 20

// State is a group's state that no replica is running on.
type State struct {
	x     *exec.Executor
	state *exec.State
	save  func()
}

// New takes a state with its Executor. save must store what is written so far, as the state of its slot.
func New(x *exec.Executor, state *exec.State, save func()) State { return State{x, state, save} }

// Bump advances the versions of all keyspaces. The state will run under a protocol version, which an
// upgrade may not have brought to this group yet.
func (s State) Bump(m machine.Bumper, b machine.Bump, version int) {
	if protocol.Has(version, protocol.RevisionGaps) {
		s.state.RaiseProtocol(version)
	}
	e := s.x.Edit()
	permanent := group.StoredPermanent(e.Env())
	s.eachKeyspace(e, func(hash wire.Digest) { e.Bump(m, hash, b, permanent) })
	e.DropSplit()
	group.BumpFloor(e.Env(), b)
	s.endSlot(e)
}

// RaiseProtocol brings the state to a protocol version. One that has it, or no slot yet, keeps its slot and its root.
func (s State) RaiseProtocol(version int) {
	if s.state.Seq > 0 && s.x.Protocol() < version {
		s.state.RaiseProtocol(version)
		s.endSlot(s.x.Edit())
	}
}

// RaiseMachineVersion brings the state to versions of the protocol and of the machine. One that has
// the machine's keeps its slot and its root.
func (s State) RaiseMachineVersion(protocolVersion, machineVersion int) {
	if s.state.RaiseMachine(machineVersion) {
		s.state.RaiseProtocol(protocolVersion)
		s.endSlot(s.x.Edit())
	}
}

// EditKeyspaces changes the machine's rows of all keyspaces that have any. If edit writes nothing,
// the state keeps its slot and its root.
func (s State) EditKeyspaces(edit func(machine.Rows)) {
	e, before := s.x.Edit(), s.state.Seq
	s.eachKeyspace(e, func(hash wire.Digest) { e.Change(hash, edit) })
	s.endEdit(e, before)
}

// EditNamed is EditKeyspaces for some keyspaces.
func (s State) EditNamed(names []string, edit func(name string, rows machine.Rows)) {
	e, before := s.x.Edit(), s.state.Seq
	for _, name := range names {
		e.Change(sha256.Sum256([]byte(name)), func(rows machine.Rows) { edit(name, rows) })
		s.endFullSlot(e)
	}
	s.endEdit(e, before)
}

// CancelRestores ends the unfinished delete-first restores as control.RestoreCancel does, which
// leaves their keyspaces empty. A state without any keeps its slot and its root.
func (s State) CancelRestores() {
	e, before := s.x.Edit(), s.state.Seq
	s.eachKeyspace(e, func(hash wire.Digest) {
		if restore := e.RestoreState(hash); !restore.Unfinished() {
			return
		}
		for !e.Delete(hash) {
			s.endSlot(e)
		}
	})
	s.endEdit(e, before)
}

// ReplaceOperators makes one key the only operator in the directory, so that it can approve a new
// cluster. The state is of no use for anything else afterwards.
func (s State) ReplaceOperators(o directory.Operator) {
	e, before := s.x.Edit(), s.state.Seq
	env := e.Env()
	directory.Edit(env.Control, env.Time).ReplaceOperators(o)
	s.endEdit(e, before)
}

// eachKeyspace visits the users' keyspaces, and ends a slot whenever enough is written.
func (s State) eachKeyspace(e exec.Editor, visit func(hash wire.Digest)) {
	e.EachKeyspace(func(hash wire.Digest) {
		visit(hash)
		s.endFullSlot(e)
	})
}

// endEdit saves the last slot of an edit that began at a slot, if it has written anything.
func (s State) endEdit(e exec.Editor, before uint64) {
	if e.Written() > 0 || s.state.Seq != before {
		e.DropSplit()
		s.endSlot(e)
	}
}

func (s State) endFullSlot(e exec.Editor) {
	if e.Written() >= slotBytes {
		s.endSlot(e)
	}
}

func (s State) endSlot(e exec.Editor) {
	e.EndSlot()
	s.commit()
}

// commit saves the state, and has the Executor forget what it has cached of the rows.
func (s State) commit() {
	s.save()
	s.state.Replace(s.state.Record)
}
