package kv

import "github.com/tagma-db/tagma/machine"

// Bounds of a Part in a verified read, so that its proof fits one message. The rows
// suffice to step over the versions of the longest key. Verifiers repeat the read, so
// saved receipts depend on both values.
const (
	provenPartRows  = 4608
	provenPartBytes = 64 << 10
)

var _ machine.ProofGuard = Machine{}

// MayProve implements machine.ProofGuard. It allows the ranges and read-only transactions
// that the access rules allow, and GetShard. Other reads look at rows that they do not return, such as
// other users' credentials. The refusal is an encoded Result.
func (Machine) MayProve(rows machine.Rows, call machine.Call) (refusal []byte, ok bool) {
	code := CodeMalformed
	notRange := func(op Op) bool { _, isRange := op.(Range); return !isRange }
	if op, err := decodeCall(rows, call); err == nil && (op == GetShard{} || !contains(op, notRange)) {
		s := newStore(rows, readHead(rows), call)
		if op, code = s.enterShard(op); code == CodeOK {
			_, code = s.judge(op)
		}
	}
	if code == CodeOK {
		return nil, true
	}
	return Result{Code: code}.Encode(), false
}

// forReceipt reports whether MayProve has replaced the access check of a read.
func forReceipt(rows machine.Rows) bool {
	proven, ok := rows.(machine.ProvenRows)
	return ok && proven.ForReceipt()
}

// limitPart bounds the answer of a Part, and returns the rows that it may pass.
func (s *store) limitPart() (rows int) {
	if _, proven := s.rows.(machine.ProvenRows); !proven {
		return partRows
	}
	s.room = min(s.room, provenPartBytes)
	return provenPartRows
}
