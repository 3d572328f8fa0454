package client

import (
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/kv"
)

// leavesNothing reports whether an operation that must be ordered is only a query, or a hold
// that expires within seconds.
func leavesNothing(op kv.Op) bool {
	switch op := op.(type) {
	case kv.TableLease:
		return leavesNothing(op.Op)
	case kv.TimeToLive, kv.Leases, kv.Pause, kv.LoginChallenge:
		return true
	}
	return false
}

// effectOfAnswer says whether the store has changed, given its answer to a write.
func effectOfAnswer(answer []byte) outcome.Effect {
	result, err := decodeAnswer(answer)
	switch result.Reply.(type) {
	case kv.DeleteReply, kv.TxnReply:
		if !kv.Changed(result.Reply) {
			return outcome.None
		}
	}
	return outcome.EffectOf(err)
}
