package kv

import (
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

// waits reports whether an operation must wait for a lock or a pause. The replica then discards
// its result, and the client sends it again. Proofs have no ledger, and so ignore locks.
func (s *store) waits(op Op) bool {
	ledger := twophase.Of(s.rows, false)
	if ledger.Penalizes() {
		ledger.Want(s.owner(), appendClaims(nil, op))
	}
	if ledger == nil || ledger.Idle() {
		return false
	}
	op = withoutTable(op)
	if id := s.claimedLease(op); id != 0 && !ledger.AdmitLease(id) {
		return true
	}
	claims := appendClaims(nil, op)
	machine.Pay(s.rows, patience*len(claims))
	if ledger.Admit(claims) {
		return false
	}
	ledger.UrgeHolders(claims)
	return true
}

func claim(keys Interval, write bool) twophase.Claim {
	span := keys.span()
	return twophase.Claim{Lo: span.lo, Hi: span.hi, Write: write}
}

// appendClaims adds the keys that an operation may read at the present revision, or write.
func appendClaims(claims []twophase.Claim, op Op) []twophase.Claim {
	switch op := op.(type) {
	case Put:
		return append(claims, claim(Key(op.Key), true))
	case DeleteRange:
		return append(claims, claim(op.Interval, true))
	case Range:
		if op.Revision <= 0 {
			return append(claims, claim(op.Interval, false))
		}
	case Versions:
		if op.first() && op.Revision == 0 {
			return append(claims, claim(Key(op.Key), false))
		}
	case Barrier:
		return append(claims, claim(op.Keys, false))
	case ReadPart:
		return appendClaims(claims, op.Part)
	case Drop:
		return append(claims, claim(allKeys, true))
	case Revoke: // claimedLease covers its keys, but it also waits for a pause
		return append(claims, claim(Interval{Key: []byte{1}, End: []byte{1}}, true))
	case Replay:
		for i := range op.Events {
			claims = append(claims, claim(Key(op.Events[i].KV.Key), true))
		}
	case Txn:
		for _, c := range op.Compares {
			claims = append(claims, claim(c.Interval, false))
		}
		for _, branch := range [][]Op{op.Then, op.Else} {
			for _, inner := range branch {
				claims = appendClaims(claims, inner)
			}
		}
	}
	return claims
}

func (s *store) pause(op Pause) (Reply, Code) {
	var reply PauseReply
	switch ledger := twophase.Of(s.rows, true); {
	case ledger == nil:
		return nil, CodeMalformed
	case op.Resume:
		ledger.Resume(op.Token)
	case op.PartsOnly:
		reply.Millis, reply.Paused = ledger.Drain(op.Token)
	default:
		reply.Millis, reply.Paused = ledger.Pause(op.Token)
	}
	return reply, CodeOK
}
