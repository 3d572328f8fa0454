package host

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// Selection chooses the rows of a sparse copy, such as an incremental backup makes. That copy has
// all trees of a state, so its root can be compared with the certificate. Of the bulk rows, which
// hold users' data and clients' sessions, it has only the chosen ones.
type Selection interface {
	// Rewind begins a pass over the rows that the store lacks.
	Rewind()
	// Wants is asked about each of those in ascending order, as an engine.EntryDigest.
	Wants(row *engine.Entry) bool
	// Widen is called when the rows of a pass have arrived, and reports whether it wants another.
	Widen() bool
}

// seekingSelection is a Selection that finds its rows in the trees, so that a pass need not visit the others.
type seekingSelection interface {
	// Inspect precedes Rewind. The engine has the trees of the state that is being copied.
	Inspect(*engine.Engine)
	// NextWanted follows a row that Wants has refused. It returns a higher key below which no row is wanted, or nil for all.
	NextWanted(refused []byte) []byte
}

// bulkPrefixBytes is how much of a key exec.IsBulk looks at.
var bulkPrefixBytes = len(exec.MachinePrefix(nil)) + 1

// skipBulk returns a key above that of a bulk row, below which all rows are bulk rows. It is at most limit, unless that is nil.
func skipBulk(key, limit []byte) []byte {
	end := bytes.Clone(key[:bulkPrefixBytes])
	for end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	end[len(end)-1]++
	if limit != nil && bytes.Compare(limit, end) < 0 {
		return limit
	}
	return end
}

// beginSelection starts a pass of the selection, if there is one.
func (s *stateSync) beginSelection(t *transfer) {
	if s.selection == nil {
		return
	}
	var skip engine.Skip
	if seeking, ok := s.selection.(seekingSelection); ok {
		seeking.Inspect(t.rows)
		skip = func(key []byte) []byte { return skipBulk(key, seeking.NextWanted(key)) }
	}
	s.selection.Rewind()
	t.searched = false
	t.into.SearchExcept(func(row *engine.Entry) bool { return !s.selection.Wants(row) && exec.IsBulk(row.Key) }, skip)
}
