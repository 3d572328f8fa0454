package group

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/machine"
)

// This file records the rollbacks of a group whose members' states have differed. internal/host/divergence.go describes the problem.

// rowRollback exists only from protocol 7 on, and only after a rollback.
const rowRollback = 0x32

// minRollbackJump separates the versions of two rollbacks at the same agreed time. See machine.BumpTarget.
const minRollbackJump = 100_000

// rollbacks is how many the group has had, and the slot of the last.
type rollbacks struct{ count, slot uint64 }

func (r *rollbacks) Code(c *codec.Coder) { codec.Numbers(c, &r.count, &r.slot) }

// RollbackStatement returns a member's word that clients may hold results which the group's state will not keep.
// A quorum must state it. The members that have not are then too few to order a later write.
func (s *State) RollbackStatement() control.Statement {
	return control.NewStatement(control.TopicRollback, 0, s.rollbacks.count+1, nil)
}

// LastRollback returns the slot at whose end all versions last jumped, or 0. The group repeats no result up to that slot.
func (s *State) LastRollback() uint64 { return s.rollbacks.slot }

// Jump is what the present slot must do to the versions of some keyspaces.
type Jump struct {
	machine.Bump
	Ranges directory.Ranges // none if it has decided on no jump
}

// Jump returns that of the present slot.
func (s *State) Jump() Jump { return s.slot.jump }

// rollBack also compacts the history, because a watcher may have seen other events at the same versions.
// Permanent keyspaces keep theirs, which could not be brought back.
func (s *State) rollBack(e *Env) {
	s.rollbacks = rollbacks{s.rollbacks.count + 1, e.Seq}
	e.Control.Set([]byte{rowRollback}, codec.Encode(&s.rollbacks))
	s.slot.jump.Compact = true
	s.jump(e, s.Served())
}

func (s *State) jump(e *Env, ranges directory.Ranges) {
	s.raiseFloor(e, versionFloor(min(max(machine.BumpTarget(e.Time), s.Floor()+minRollbackJump), machine.MaxBump)))
	s.raiseStamped(e, e.Time)
	s.slot.jump.To, s.slot.jump.Ranges = s.Floor(), s.slot.jump.Ranges.Union(ranges)
	s.publish()
}
