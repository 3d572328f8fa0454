package store

import (
	"github.com/tagma-db/tagma/kv"
)

// A write with an unknown outcome may execute much later. A row that existed has another revision after any write, so the
// late one then fails. But a row that was missing looks the same after a put and a delete. So a commit
//
//  1. keeps the shard's revision, which comes with the read of the row;
//  2. compares that the row was neither put nor deleted after that revision. Splits and moves keep this valid;
//  3. reads again and repeats, as after any conflict, if a compaction or a restore has taken away the history that proves it.
//
// For example, a PutItem finds no item at revision 7, and times out. The application repeats it at revision 8, and deletes
// the item at 9. When the first PutItem arrives, the tombstone of revision 9 makes it fail.

// sighting is what a read has found out about a row.
type sighting struct {
	mod int64 // the revision of the row, or 0 if it was missing
	at  int64 // a revision of its shard, no later than the one that was read
}

func (r fetched) sighting() sighting { return sighting{mod: r.pair.Mod, at: r.at} }

// unchanged is the condition that nobody has written the row since.
func (s sighting) unchanged(row []byte) kv.Compare {
	if s.mod == 0 {
		return kv.UnchangedSince(row, s.at)
	}
	return kv.ModIs(row, s.mod)
}
