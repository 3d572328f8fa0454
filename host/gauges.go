package host

import "github.com/tagma-db/tagma/pbft"

// Lag is the number of slots that f+1 peers claim to have executed and this replica has not.
func (h *Host) Lag() pbft.Seq {
	if h.replica == nil {
		return 0
	}
	return h.replica.Lag()
}

// EstimateRows estimates the number of rows in the state, without reading the disk.
func (h *Host) EstimateRows() uint64 { return h.rows.EstimateRows() }
