package group

import "github.com/tagma-db/tagma/internal/cluster/directory"

// Scratch returns a copy on which a slot may begin and execute requests of ordinary keyspaces,
// without an effect on s. It returns nil while the group is being founded, or has a move, a task or a restore
// under way, or has just changed its members: such a slot could change the memory that the two share.
func (s *State) Scratch() *State {
	_, working := s.Task()
	if working || s.founding != nil || s.closing != 0 || s.restoreBy != 0 || s.Status.Phase != directory.Clean {
		return nil
	}
	scratch := *s
	return &scratch
}
