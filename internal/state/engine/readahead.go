package engine

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/state/keyscan"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Execution and hashing read one row after the other. If each read takes a disk 1 ms, that allows a few hundred
// operations a second, although the disk could serve dozens at once. So whoever knows its next keys first
// reads their leaves and values concurrently, and throws the results away. Its own reads then find them cached.
// For example, a batch of 64 overwrites waits for the disk four times instead of 128 times.

const (
	// maxValueAhead is the longest value that is read ahead. A longer one is limited by bandwidth, not by latency.
	maxValueAhead = 32 << 10
	// changesAhead is for how many changes a checkpoint reads ahead at a time, which a small cache can hold.
	changesAhead = 512
	// changesPerReader is how many leaves one reader waits for in turn, at most.
	changesPerReader = 8
)

// Hint is a keyscan.Hint for the rows under a prefix.
type Hint struct {
	Scope []byte
	keyscan.Hint
}

// ReadsAreSlow reports whether ReadAhead would do anything.
func (e *Engine) ReadsAreSlow() bool { return !e.partial && rowstore.SlowDisk(e.backend) != nil }

// ReadAhead warms the caches for some lookups. It changes no result.
func (e *Engine) ReadAhead(hints []Hint) {
	disk := rowstore.SlowDisk(e.backend)
	if disk == nil || e.partial {
		return
	}
	var cold []Hint
	for _, h := range hints {
		if left, ok := e.uncached(h); ok {
			cold = append(cold, left)
		}
	}
	if len(cold) > 1 {
		disk.ReadAhead(len(cold), func(i int) { e.Stored().follow(cold[i]) })
	}
}

// uncached returns the lookups of a hint that the row caches cannot answer, and false if there are none.
// Reading the others ahead would make a busy key wait for a disk that it does not need.
func (e *Engine) uncached(h Hint) (left Hint, ok bool) {
	if !h.Value { // only First uses the row caches
		return h, true
	}
	prefix := slices.Concat(h.Scope, h.Prefix)
	entry := e.caches.of(h.Rest).get(prefix)
	if entry == nil {
		return h, true
	}
	if entry.row == nil || h.Then == nil {
		return Hint{}, false
	}
	next := h.Then(entry.row[len(h.Scope) : len(prefix)+h.Rest])
	if next == nil {
		return Hint{}, false
	}
	return e.uncached(Hint{Scope: h.Scope, Hint: keyscan.Hint{Prefix: next, Value: true}})
}

// follow makes the lookups of one hint. It leaves errors to the read that needs the row.
func (s Stored) follow(h Hint) {
	c := packed.Cursor{Nodes: s.backend}
	find := func(prefix []byte, rest int) bool {
		prefix = slices.Concat(h.Scope, prefix)
		tree := s.trees.tree(partitionOf(prefix))
		if rest > 0 && c.Lacks(tree, prefix, rest) {
			return false
		}
		c.Seek(tree, prefix, false)
		found := len(c.Key()) == len(prefix)+rest && bytes.HasPrefix(c.Key(), prefix)
		if found && h.Value && c.Length() <= maxValueAhead {
			s.backend.Peek(c.Key())
		}
		return found
	}
	if find(h.Prefix, h.Rest) && h.Then != nil {
		if next := h.Then(c.Key()[len(h.Scope):]); next != nil {
			find(next, 0)
		}
	}
}

// leavesAhead returns a packed.Editor.Reaching that reads the leaves of ascending changes before they are edited.
func leavesAhead(backend rowstore.Backend, old trees, rows []packed.Row) func(key []byte) {
	return func(key []byte) {
		for len(rows) > 0 && bytes.Compare(rows[0].Key, key) <= 0 {
			next := rows[:min(len(rows), changesAhead)]
			rows = rows[len(next):]
			disk := rowstore.SlowDisk(backend)
			if disk == nil {
				continue
			}
			disk.ReadAhead((len(next)+changesPerReader-1)/changesPerReader, func(i int) { readLeaves(backend, old, next, i*changesPerReader) })
		}
	}
}

// readLeaves reads the leaves of changesPerReader rows from an index on, except that of the row before them.
// Changes often come in runs, as when a compaction deletes history, and then most readers have nothing to do.
func readLeaves(backend rowstore.Backend, old trees, rows []packed.Row, first int) {
	leafOf := func(i int) rowstore.Address {
		leaf, _ := packed.Locate(backend, old.tree(partitionOf(rows[i].Key)), 0, rows[i].Key)
		return leaf.Address
	}
	var previous rowstore.Address
	if first > 0 {
		previous = leafOf(first - 1)
	}
	var scratch []byte
	for i, last := first, leafOf(min(first+changesPerReader, len(rows))-1); previous != last && i < len(rows); i++ {
		if leaf := leafOf(i); leaf != previous {
			_, _ = backend.Read(leaf, &scratch) // the edit meets any error too
			previous = leaf
		}
	}
}
