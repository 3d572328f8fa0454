package readindex

import (
	"github.com/tagma-db/tagma/internal/state/rowdigest"
	"github.com/tagma-db/tagma/machine"
)

// Scope is what a replica tells the store about one indexed read. The answer of such a read depends only
// on the keys and values of its revision, and not on how much history a replica has kept around them.
type Scope struct {
	Revision int64   // that counts as the present one; 0: the store's own
	Known    []Count // read-only, at most maxCounts
	Learned  []Count // by the read, at most one for each of its ranges; void unless the read succeeds

	Changes []*ChangeRows // read-only, at most maxChangeLists
	Found   *ChangeRows   // by the read, or nil; void unless the read succeeds

	// Page is nil unless the client wants row digests. The replica sets Outlined, and the store fills in the rest.
	Page *rowdigest.Page

	// Spent reports whether the read has cost too much. The replica then discards its answer.
	// Scans end by themselves, so only a series of lookups needs to ask.
	Spent func() bool
}

// Count is the number of keys that a range had at a revision.
type Count struct {
	Key, End       string
	Revision, Keys int64
}

// ScopeOf returns the scope of the read that was given some rows, or nil if it is not an indexed read.
func ScopeOf(rows machine.Rows) *Scope {
	if r, ok := rows.(interface{ ReadScope() *Scope }); ok {
		return r.ReadScope()
	}
	return nil
}

// Recall returns the known count of a range, which may be of any revision.
func (s *Scope) Recall(key, end []byte) (Count, bool) {
	for _, c := range s.Known {
		if c.Key == string(key) && c.End == string(end) {
			return c, true
		}
	}
	return Count{}, false
}

// RecallChanges returns the known changes of a range, or nil.
func (s *Scope) RecallChanges(key, end []byte) *ChangeRows {
	if at := indexOfRange(s.Changes, string(key), string(end)); at >= 0 {
		return s.Changes[at]
	}
	return nil
}

// Concurrent is embedded by a machine of type M whose Read may run in a worker. It does not
// apply to a machine that embeds an M, whose own Read may not be safe for concurrent use.
type Concurrent[M machine.Machine] struct{}

func (Concurrent[M]) marks(m machine.Machine) bool {
	_, ok := m.(M)
	return ok
}

// IsConcurrent reports whether the type of m has marked itself with Concurrent.
func IsConcurrent(m machine.Machine) bool {
	c, ok := m.(interface{ marks(machine.Machine) bool })
	return ok && c.marks(m)
}
