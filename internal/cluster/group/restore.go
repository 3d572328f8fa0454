package group

import (
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// RowRestore is the row of Env.Control in which package host keeps the progress of a directory.RestoreTask.
const RowRestore = 0x30

// Restore returns the group's last task if that belongs to a staged restore, and otherwise the
// zero value. pending says that it is still to be carried out.
func (s *State) Restore() (x directory.RestoreTask, pending bool) {
	if !s.has(protocol.StagedRestores) {
		return x, false
	}
	task, pending := s.Task()
	x, ok := task.Restore()
	return x, ok && pending
}

// Object reports that the premise of the pending restore task is false.
func (s *State) Object() {
	if number := s.Orders.Task.Objection(); s.Status.Task < number {
		s.Status.Task = number
		s.report()
	}
}

// expireRestore lets group 0 cancel a restore that has passed its deadline.
func (s *State) expireRestore(e *Env) {
	if s.restoreBy != 0 && s.now(e) >= s.restoreBy {
		d := s.edit(e)
		d.ExpireRestore()
		s.syncDirectory(e, d)
	}
}
