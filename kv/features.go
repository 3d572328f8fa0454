package kv

import "github.com/tagma-db/tagma/internal/cluster/protocol"

// opFeatures has the feature of each operation code; the others belong to protocol.Base. Sweep,
// ShareLogin and TokenLogin are missing because version 1 refuses them only when they execute.
var opFeatures = [256]protocol.Feature{
	opKeyChanges: protocol.PagedReads,
	opLeaseKeys:  protocol.PagedReads,
	opLimits:     protocol.LargeOperations,
	opDrop:       protocol.Drops,
	opSkip:       protocol.RevisionGaps,
	opInShard:    protocol.Splits,
	opInitShard:  protocol.Splits,
	opGetShard:   protocol.Splits,
	opChangeLog:  protocol.Timestamps,
	opReadPart:   protocol.LightReads,
	opScan:       protocol.LightReads,
	opPrepare:    protocol.Transactions,
	opCancel:     protocol.Transactions,
	opBarrier:    protocol.Transactions,
	opPause:      protocol.Transactions,
	opTableLease: protocol.SplitLeases,

	opTicketedPrepare: protocol.FairLocks,
	opQueue:           protocol.FairLocks,
	opGetHistory:      protocol.Timestamps,
	opInTurn:          protocol.ExclusiveTurns,

	opWritersLog: protocol.Writers,
	opVersions:   protocol.Writers,

	opFinalHistory: protocol.KeyspaceTimes,

	opSetRetention: protocol.TableHistories,
	opGetRetention: protocol.TableHistories,

	opLoginChallenge: protocol.SingleUseLogins,
	opSingleUseLogin: protocol.SingleUseLogins,
	opBoundLogin:     protocol.BoundLogins,
}

// requireFeature makes the operation malformed if the call's version lacks the feature of a code in it.
func (d *decoder) requireFeature(code uint8) { d.require(opFeatures[code]) }

func (d *decoder) require(f protocol.Feature) {
	d.feature = protocol.Later(d.feature, f)
	if d.callProtocol != 0 && !protocol.Has(d.callProtocol, d.feature) {
		d.Fail()
	}
}

// FirstProtocol returns the protocol version before which replicas must treat an operation that
// Grows as malformed instead.
func (Machine) FirstProtocol(op []byte) int {
	d := lenientDecoder()
	_, _ = d.decode(op) // what does not decode is malformed in every version
	return d.feature.Since()
}

// Inspect decodes an operation for the audit log. It accepts whatever some cluster may, and takes
// linear time. The operation's byte slices alias b.
func (Machine) Inspect(b []byte) (Op, error) {
	d := lenientDecoder()
	return d.decode(b)
}

// lenientDecoder reads whatever some cluster may accept.
func lenientDecoder() decoder {
	return decoder{limits: Limits{protocol.Newest, TxnOpsCeiling, OpCeiling}, ignoreClashes: true}
}
