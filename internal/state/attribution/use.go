package attribution

import "github.com/tagma-db/tagma/internal/base/auth"

const (
	// OperationCost is the cost, in rows that a scan passes, that counts as one operation.
	OperationCost = 256

	// An operation is costly if it scans costlyRows, or has the cost of reading 1 MiB. The cost alone cannot tell a scan
	// from a write: a page of a table costs each of 16 shards about 325, and so does an update of a few kilobytes.
	costlyRows = 256
	costlyCost = 1 << 14
)

// Use is what a replica has done for one request or read. Its slices are valid only during the call that passes it.
type Use struct {
	Client   auth.PublicKey
	Keyspace []byte
	Calls    int       // operations that it has answered
	Cost     int       // in rows that a scan passes, also of the operations that it has given up
	Costly   Operation // the costliest of those that are costly and answered, or else zero
}

// Operation is an encoded operation of the state machine, and its cost. It contains values and credentials.
type Operation struct {
	Op   []byte
	Cost int
}

// Note replaces o with a costlier operation, if that is costly.
func (o *Operation) Note(op []byte, cost, scannedRows int) {
	if scannedRows < costlyRows && cost < costlyCost {
		return
	}
	if cost > o.Cost {
		*o = Operation{op, cost}
	}
}
