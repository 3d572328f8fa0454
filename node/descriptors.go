package node

import (
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/fdlimit"
)

const (
	// minFileLimit is the lowest limit on open files with which a node starts. It does for any amount
	// of data. Many groups, many peers or several nodes in one process need more.
	minFileLimit = 1024

	// ownFiles are the descriptors for the WAL, the directory lock, the scrubber and small files.
	// Stores, listeners and outgoing links reserve theirs themselves.
	ownFiles = 24
)

// checkFileLimit fails if the limit does not cover what the process has reserved so far, and a
// connection from each of so many peers.
func checkFileLimit(peers int) error {
	limit, missing := fdlimit.Process.Limit(), peers-fdlimit.Process.Unreserved()
	if limit >= minFileLimit && missing <= 0 {
		return nil
	}
	return advice.Refuse(fdlimit.Advice, "the limit of %d open files is too low: this process needs at least %d", limit, max(minFileLimit, limit+missing))
}
