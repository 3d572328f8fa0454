package kv

import "github.com/tagma-db/tagma/internal/base/wire"

// Drop deletes the whole keyspace with its history, leases and users, and returns its disk
// space. It needs protocol version 3, and the root role if authentication is enabled. It
// works at the quota and on a full disk. Replicas do the work in the background, and
// later operations wait for it.
//
// The reply is a TxnReply that has Succeeded unless Revision did not match.
type Drop struct {
	// Revision, unless 0, is the revision at which the keyspace must be.
	Revision int64
	// Lock leaves the keyspace with authentication enabled and no user, so that it refuses
	// all reads and writes until an operator resets its access rules.
	Lock bool
}

const (
	opDrop = 61

	// lockedRules as head.rules marks the keyspace that a Drop has locked. The head is the
	// only row that remains, and its encoding is frozen.
	lockedRules = 1 << 62
)

// Encode implements Op.
func (op Drop) Encode() []byte { return encoded(op) }

func (op Drop) encode(w *wire.Writer) {
	w.U8(opDrop)
	w.I64(op.Revision)
	w.Bool(op.Lock)
}

func (d *decoder) drop() Op {
	return Drop{Revision: d.I64(), Lock: d.Bool()}
}

// Dropped reports whether the reply to an AccessStatus is from a keyspace that a Drop has locked.
func (r AccessReply) Dropped() bool { return head{rules: r.Rules - 1, enabled: r.Enabled}.locked() }

func (h head) locked() bool { return h.enabled && h.rules == lockedRules }

// Drops reports whether an operation is a Drop.
func (Machine) Drops(b []byte) bool {
	return anyOf(b, func(op Op) bool { _, ok := op.(Drop); return ok })
}

func (s *store) drop(op Drop) (Reply, Code) {
	if op.Revision != 0 && op.Revision != s.revision {
		return TxnReply{}, CodeOK
	}
	rows, ok := s.rows.(interface{ DeleteKeyspace() })
	if !ok {
		return nil, CodeMalformed
	}
	if rows.DeleteKeyspace(); op.Lock {
		s.rules, s.enabled, s.shard = lockedRules, true, notAShard
	}
	return TxnReply{Succeeded: true}, CodeOK
}
