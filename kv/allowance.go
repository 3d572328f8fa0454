package kv

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// A replica executes an ordered operation on the loop that serves all its keyspaces, so a long one stops
// them all. From protocol version 9 on, an operation therefore has an allowance of rows, and is refused
// with CodeTooManyRows, before it writes, if it needs more:
//
//   - A row that a scan passes counts once, and once more for each 64 bytes of its key.
//   - A key that exists counts as loadedRows more if the scan may read its version, and not only its row's key.
//   - A key that the operation names, or deletes without a pending delete, counts as keyRows.
//   - A named key counts as versionRows more if its present version is read or overwritten (manykeys.go).
//   - Among many named keys, a new one with a lease counts twice.
//   - A far value that it reads counts as keyRows, and a row for each farRowBytes.
//
// For example, a transaction may compare and overwrite 2,048 keys, or delete 2,500 and put as many new
// ones. Longer work goes in steps: clients read a range in parts, and a long range delete is
// counted in later slots (count.go).
// `make worst-operation` measures what the allowance takes in time.
const (
	opRows  = 80_000
	keyRows = 12 // looking a key up costs about as much as passing so many rows

	versionRows = 22
	loadedRows  = 3
	farRowBytes = 256

	// The lock of a key counts as lockedKeyRows, and a row for each lockedRowBytes beyond shortKeyBytes.
	lockedKeyRows  = 8
	lockedRowBytes = 16
	shortKeyBytes  = 64

	// rowsPerEntry is the allowance for each of TxnOps, if that is more: a key in each of the three lists.
	rowsPerEntry = 80
)

// orderedItems bounds a page that a replica reads on its loop, if each event or key in it takes lookups.
const orderedItems = 1024

// rows is the allowance of an operation, from protocol version 9 on.
func (l Limits) rows() int { return max(opRows, rowsPerEntry*l.TxnOps) }

// ReplayEvents is the limit on the events of a Replay.
func (l Limits) ReplayEvents() int {
	if !protocol.Has(l.Protocol, protocol.ShortOperations) {
		return maxCount
	}
	return min(l.rows()/(keyRows+versionRows+6), maxCount)
}

func (l Limits) isLongReplay(op Op) bool {
	replay, ok := withoutTable(bare(op)).(Replay)
	return ok && len(replay.Events) > l.ReplayEvents()
}

// hasAllowance is false for an indexed read, which a worker runs beside the loop if it is long.
func (s *store) hasAllowance() bool {
	return protocol.Has(s.protocol, protocol.ShortOperations) && s.scope == nil
}

// allowance returns the rows that an operation may pass, given the bound of earlier versions.
func (s *store) allowance(earlier int) int {
	if !s.hasAllowance() {
		return earlier
	}
	return LimitsAt(s.protocol, s.limits).rows()
}

// spend takes rows that earlier versions did not count.
func (s *store) spend(rows int) {
	if s.hasAllowance() {
		s.left -= rows
	}
}

// exhausted reports whether the operation will be refused, so that further scans may as well find nothing.
func (s *store) exhausted() bool { return s.left < 0 && s.hasAllowance() }

// passingRows is what a version row counts for in a scan. While the keys of an ended lease are being deleted,
// the scan reads every version with a lease, to learn which one that is.
func (list pendingDeletes) passingRows(key []byte, kind uint8, hasAllowance bool) int {
	rows := 1 + len(key)/64 + len(list)/8
	if hasAllowance && isLeased(kind) && slices.ContainsFunc(list, (*pendingDelete).endsLease) {
		rows += loadedRows
	}
	return rows
}

// loading returns a yield that pays for reading each version, and with values for its far value too.
func (s *store) loading(values bool, yield func(row) bool) func(row) bool {
	if !s.hasAllowance() {
		return yield
	}
	return func(r row) bool {
		if s.left -= loadedRows; values && isFar(r.kind) {
			s.left -= versionRows
		}
		return yield(r)
	}
}

// discardsTooMuch reports whether the reads of a transaction have loaded so many far values which then did not
// fit its answer that it leaves out all further ones. The allowance cannot stop a branch that has begun to write.
func (p *picker) discardsTooMuch() bool {
	return p.store.discarded > MaxPayload && !p.store.whole && p.store.hasAllowance()
}

// txnRows is how many rows a transaction may pass, besides looking up its keys. It may be negative.
func (s *store) txnRows(op Txn) int {
	rows := s.allowance(max(maxTxnRows, rowsPerOp*LimitsAt(s.protocol, s.limits).TxnOps))
	if s.expectKeys(op.entries()); s.found != nil { // fewer keys are not worth sorting
		rows -= keyRows * len(lockedKeys(op))
	}
	return rows
}

// lockRows is what the locks of a part count for. Each stores its key up to four times.
func (s *store) lockRows(keys []twophase.Key) (rows int) {
	if !s.hasAllowance() {
		return 0
	}
	for _, k := range keys {
		rows += lockedKeyRows + max(len(k.Name)-shortKeyBytes, 0)/lockedRowBytes
	}
	return rows
}

// entries counts the compares and operations of a transaction and of those within it.
func (op Txn) entries() int {
	count := len(op.Compares)
	for _, branch := range [][]Op{op.Then, op.Else} {
		for _, o := range branch {
			count++
			if within, ok := o.(Txn); ok {
				count += within.entries()
			}
		}
	}
	return count
}
