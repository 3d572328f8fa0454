package kv

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// LeaseKeys reads a page of the keys of a lease that has too many for TimeToLive. Its
// RangeReply has keys only, and Rest is the From of the next page. It needs protocol version 2.
type LeaseKeys struct {
	ID   int64
	From []byte // empty for the first page
}

// Encode implements Op.
func (op LeaseKeys) Encode() []byte { return encoded(op) }

func (op LeaseKeys) encode(w *wire.Writer) {
	w.U8(opLeaseKeys)
	w.I64(op.ID)
	w.Bytes(op.From)
}

// leaseKeys passes the keys of a lease up to a weight.
func (s *store) leaseKeys(op LeaseKeys, weight int) (reply RangeReply) {
	if s.hasAllowance() && len(s.pending()) > 0 { // each key then takes a lookup
		weight = min(weight, orderedItems)
	}
	s.eachHeld(op.ID, op.From, func(key []byte) bool {
		if weight -= int(weigh(len(key))); weight < 0 {
			reply.Rest = bytes.Clone(key)
			return false
		}
		if len(s.pending()) == 0 || s.before(key).lease == op.ID {
			reply.KVs = append(reply.KVs, KV{Key: bytes.Clone(key)})
		}
		return true
	})
	return reply
}

// eachHeld yields the keys of a lease from one on, including those whose delete is pending.
func (s *store) eachHeld(id int64, from []byte, yield func(key []byte) bool) {
	prefix := heldKey(id, nil)
	s.scan(heldKey(id, from), Prefix(prefix).End, func(row []byte, _ func() []byte) bool { return yield(row[len(prefix):]) })
}
