package kv

import (
	"cmp"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// The highest limits that operators can set, from protocol version 2 on.
const (
	OpCeiling     = 3200 << 10 // bytes of an operation: its value must fit one reply
	TxnOpsCeiling = 1 << 14
)

const (
	// shardTxnOps lets a transaction change 100 DynamoDB items, and move their entries in 25 indexes.
	shardTxnOps = 5120

	maxEncodedOp  = OpCeiling + replayRoom
	resultCeiling = 15 << 18      // what one reply can carry
	rowsPerOp     = 1 << 10       // rows that a Txn may pass for each of TxnOps, if that exceeds maxTxnRows
	maxDepth      = MaxTxnOps + 1 // of nested transactions
	nestedFactor  = 64            // a branch and its nested transactions hold at most this many times TxnOps
)

// GetLimits reads the cluster's Limits, and needs no user. A cluster of protocol
// version 1 answers CodeMalformed.
type GetLimits struct{}

// Limits are the limits in force. They answer GetLimits.
type Limits struct {
	Protocol int
	TxnOps   int // entries of each list of a Txn
	OpBytes  int // of an encoded operation; a Replay may reach the protocol version's ceiling
}

// LimitsAt returns the limits of a cluster with the given protocol version and settings.
func LimitsAt(version int, set machine.Limits) Limits {
	if !protocol.Has(version, protocol.LargeOperations) {
		return Limits{Protocol: 1, TxnOps: MaxTxnOps, OpBytes: MaxOp - replayRoom}
	}
	return Limits{version, min(cmp.Or(set.TxnOps, MaxTxnOps), TxnOpsCeiling), min(cmp.Or(set.OperationBytes, MaxOp), OpCeiling)}
}

// ForShard returns the limits of an operation within an InShard. From protocol version 8 on, a limit
// that has etcd's default is higher there. DecodeOp applies them by itself.
func (l Limits) ForShard() Limits {
	if !protocol.Has(l.Protocol, protocol.ShardLimits) {
		return l
	}
	if l.TxnOps == MaxTxnOps {
		l.TxnOps = shardTxnOps
	}
	if l.OpBytes == MaxOp {
		l.OpBytes = OpCeiling
	}
	return l
}

// ReplayBytes is the size limit of an encoded Replay.
func (l Limits) ReplayBytes() int {
	if !protocol.Has(l.Protocol, protocol.LargeOperations) {
		return MaxOp
	}
	return maxEncodedOp
}

// DecodeOp is the function DecodeOp under these limits.
func (l Limits) DecodeOp(b []byte) (Op, error) {
	d := decoder{limits: l}
	return d.decode(b)
}

// decodeCall also pays for the search for duplicate keys, which can be quadratic.
func decodeCall(rows machine.Rows, call machine.Call) (Op, error) {
	d := decoder{limits: LimitsAt(call.Protocol, call.Limits), callProtocol: max(call.Protocol, 1)}
	op, err := d.decode(call.Op)
	if protocol.Has(call.Protocol, protocol.LargeOperations) {
		machine.Pay(rows, d.entries*d.entries/64)
	}
	return op, err
}

// allowsSize reports whether an operation whose encoding has size bytes is small enough.
func (l Limits) allowsSize(op Op, size int) bool {
	if in, ok := op.(InShard); ok {
		op, size = in.Op, size-inShardBytes
	}
	if as, ok := op.(As); ok && protocol.Has(l.Protocol, protocol.LargeOperations) {
		size -= 1 + len(as.Salt) + 4 + len(as.User)
		op = as.Op
	}
	if _, ok := op.(InTurn); ok {
		size -= inTurnBytes
	}
	return size <= l.OpBytes || isReplay(op)
}

// branchOps bounds the operations of a branch with all its nested transactions.
func (l Limits) branchOps() int {
	if !protocol.Has(l.Protocol, protocol.LargeOperations) {
		return l.TxnOps
	}
	return min(nestedFactor*l.TxnOps, TxnOpsCeiling)
}

// Encode implements Op.
func (op GetLimits) Encode() []byte { return encoded(op) }

func (GetLimits) encode(w *wire.Writer) { w.U8(opLimits) }

func (l Limits) encode(w *wire.Writer) {
	w.U8(opLimits)
	w.U16(uint16(l.Protocol))
	w.U32(uint32(l.TxnOps))
	w.U32(uint32(l.OpBytes))
}
