package group

import (
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// KeepsEarlyPages reports whether the target of a move stores a page of the window that is
// ordered before its turn, so that several members can submit at once. Protocol 2 discards it.
func (s *State) KeepsEarlyPages() bool { return s.has(protocol.PacedMoves) }

// NextPage returns the control.PageNumber of the first page that the target has not imported.
func (s *State) NextPage() uint64 { return control.PageNumber(s.Status.Move, s.move.acked+1) }

func (s *State) keepEarlyPage(e *Env, number uint64, raw []byte) {
	e.Control.Set(pageKey(number), raw)
	s.move.early[number%control.Window] = true
}

// findEarlyPages restores transfer.early from the rows.
func (s *State) findEarlyPages(e *Env) {
	if s.Status.Phase != directory.Receiving {
		return
	}
	for number := s.NextPage(); number < s.NextPage()+control.Window; number++ {
		_, s.move.early[number%control.Window] = e.Control.Get(pageKey(number))
	}
}

// mayImport reports whether it is the turn of a stored page.
func (s *State) mayImport() bool {
	return s.Status.Phase == directory.Receiving && s.move.early[s.NextPage()%control.Window]
}

// importEarlyPage ends a slot at the target. It takes one page, so that slots stay short.
func (s *State) importEarlyPage(e *Env) {
	if number := s.NextPage(); s.mayImport() {
		s.importPage(e, Page(e, number))
		e.Control.Delete(pageKey(number))
		s.move.early[number%control.Window], s.slot.Touched = false, true
	}
}
