package kv

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/state/keyscan"
)

// cutoff chooses the versions that a read sees: those up to a revision, and with Range.Before also the "late" ones.
//
// A transaction across keyspaces is dated by its votes, but each keyspace applies it later. So a version from
// before a second can follow that second's revision. Its key was locked in between, and so it is the key's very
// next version. For example, second 8 begins at revision 40, and a part that is dated 7 writes k at revision 43.
// The read at 8 takes k at revision 43, and all other keys at 40.
type cutoff struct {
	store    *store
	revision int64

	stem []byte // of the last key that has a version after revision
	last int64  // the revision at which that key is read
}

// excludes reports whether a version is too new for the read.
func (c *cutoff) excludes(stem []byte, mod int64) bool { return mod > c.revision && mod > c.of(stem) }

// of returns the revision at which a key is read. With Range.Before, that takes one seek for each key.
func (c *cutoff) of(stem []byte) int64 {
	s := c.store
	if s.datedBefore == 0 {
		return c.revision
	}
	if bytes.Equal(stem, c.stem) {
		return c.last
	}
	c.stem, c.last = append(c.stem[:0], stem...), c.revision
	s.left -= patience
	var next []byte
	keyscan.ScanBack(s.rows, c.stem, at(bytes.Clone(stem), c.revision), func(key []byte, _ int) bool {
		next = bytes.Clone(key)
		return false
	})
	if next == nil {
		return c.last
	}
	stored, _ := s.borrow(next)
	_, mod, _, _ := splitVersion(next)
	if by := writerOf(stored); by.recorded() && by.Second < s.datedBefore && mod <= s.revision {
		c.last = mod
	}
	return c.last
}
