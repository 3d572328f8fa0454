package host

import "github.com/tagma-db/tagma/internal/pbft/message"

// Lag is the number of slots that f+1 peers claim to have executed and this replica has not.
func (h *Host) Lag() message.Seq {
	if h.replica == nil {
		return 0
	}
	return h.replica.Lag()
}

// EstimateRows estimates the number of rows in the state, without reading the disk.
func (h *Host) EstimateRows() uint64 { return h.state.Rows.EstimateRows() }

// Operations counts the state machine operations that this replica has run since it
// started: those that were ordered, and reads that were not.
func (h *Host) Operations() (ordered, reads uint64) { return h.local.Operations() }

// Splits counts what this replica has done since it started: the shards that it has split, the
// splits that it has abandoned, and the bytes that it has copied for either.
func (h *Host) Splits() (switched, abandoned, copiedBytes uint64) {
	counts := h.exec.Splits()
	return counts.Switched, counts.Abandoned, counts.CopiedBytes
}
