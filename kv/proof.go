package kv

import (
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/machine"
)

// Bounds of a Part in a verified read, so that its proof fits one message. The rows
// suffice to step over the versions of the longest key. Verifiers repeat the read, so
// saved receipts depend on both values.
const (
	provenPartRows  = 4608
	provenPartBytes = 64 << 10
)

var _ machine.ProofGuard = Machine{}

// ProofNeedsAllKeys is the refusal of MayProve for a read that the access rules allow, by a user who may not read
// all keys. It begins with the code that the audit log records. It is no Result, because a quorum will answer the read.
const ProofNeedsAllKeys = string(rune(CodeDenied)) + "only a user who may read all keys gets proofs"

// MayProve implements machine.ProofGuard. It allows ranges, read-only transactions, Versions and GetShard. Other reads look
// at rows that they do not return, such as other users' credentials. The refusal is an encoded Result, or ProofNeedsAllKeys.
//
// Every proof shows the rows next to those that it reads, so its user must be allowed to read all keys. For example,
// a proof of docs/ names hr/dismiss-bob if that key comes next. A table's home is exempt: it stores
// none of the table's keys, and each receipt of the table needs a proof of its descriptor.
func (Machine) MayProve(rows machine.Rows, call machine.Call) (refusal []byte, ok bool) {
	refuse := func(code Code) ([]byte, bool) { return Result{Code: code}.Encode(), false }
	op, err := decodeCall(rows, call)
	if err != nil {
		return refuse(CodeMalformed)
	}
	if !provable(op) {
		return refuse(CodeMalformed)
	}
	s := newStore(rows, readHead(rows), call)
	op, code := s.enterShard(op)
	if code != CodeOK {
		return refuse(code)
	}
	reader, _ := op.(As)
	reader.Op = Range{Interval: allKeys}
	if _, code = s.judge(reader); code == CodeDenied {
		home, inTable := shard.HomeOf(string(call.Keyspace))
		if _, code = s.judge(op); code == CodeOK && (!inTable || home != string(call.Keyspace)) {
			return []byte(ProofNeedsAllKeys), false
		}
	}
	if code != CodeOK {
		return refuse(code)
	}
	return nil, true
}

// provable reports whether MayProve allows the kind of a read.
func provable(op Op) bool {
	switch bare(op).(type) {
	case GetShard, Versions:
		return true
	}
	return !contains(op, func(op Op) bool { _, isRange := op.(Range); return !isRange })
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
