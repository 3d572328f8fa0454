package kv

import (
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
)

const opTableLease = 71

// TableLease is an operation on a lease in a table, whose reply says where splits have left other
// copies of the lease. The client that Table.Route returns uses it. It needs protocol version 4.
type TableLease struct {
	// Op is a Grant, KeepAlive, Revoke or TimeToLive. Without Copy, a Revoke does nothing if the
	// lease reaches beyond the shard, so that the client can revoke the other copies first.
	Op    Op
	Route uint64 // the hash of the client's route; unused with Copy
	// Copy makes it fail with CodeLeaseNotFound unless the lease has the Origin of an earlier reply.
	Copy   bool
	Origin uint8
}

// TableLeaseReply answers TableLease.
type TableLeaseReply struct {
	Lease  LeaseReply
	Origin uint8 // tells the lease from others with its ID
	// The lease reaches the routes of the shard's root whose hashes begin with Depth bits of Prefix.
	Depth  uint8
	Prefix uint64
}

// Encode implements Op.
func (op TableLease) Encode() []byte { return encoded(op) }

func (op TableLease) encode(w *wire.Writer) {
	w.U8(opTableLease)
	w.U64(op.Route)
	w.Bool(op.Copy)
	w.U8(op.Origin)
	op.Op.encode(w)
}

func (r TableLeaseReply) encode(w *wire.Writer) {
	w.U8(opTableLease)
	w.U8(r.Origin)
	w.U8(r.Depth)
	w.U64(r.Prefix)
	r.Lease.encode(w)
}

func (d *decoder) tableLease() Op {
	op := TableLease{Route: d.U64(), Copy: d.Bool(), Origin: d.U8()}
	switch code := d.U8(); code {
	case opGrant, opKeepAlive, opRevoke, opTimeToLive:
		op.Op = d.opOf(code)
	default:
		d.Fail()
	}
	return op
}

func (d *decoder) tableLeaseReply() Reply {
	r := TableLeaseReply{Origin: d.U8(), Depth: d.U8(), Prefix: d.U64()}
	if d.U8() != opGrant || r.Depth > shard.MaxDepth {
		d.Fail()
	}
	r.Lease = d.leaseReply().(LeaseReply)
	return r
}

// target returns the lease's ID, and whether the operation starts its TTL.
func (op TableLease) target() (id int64, renews bool) {
	switch op := op.Op.(type) {
	case Grant:
		return op.ID, true
	case KeepAlive:
		return op.ID, true
	case Revoke:
		return op.ID, false
	}
	return op.Op.(TimeToLive).ID, false
}

// withoutTable returns the operation within a TableLease, or else op.
func withoutTable(op Op) Op {
	if t, ok := op.(TableLease); ok {
		return t.Op
	}
	return op
}

// lacksCopy reports whether an operation is for a copy that the shard does not have.
func (s *store) lacksCopy(op TableLease) bool {
	if !op.Copy {
		return false
	}
	id, _ := op.target()
	r, _ := s.reaches().of(id)
	return r.origin != op.Origin
}

func (s *store) tableLease(op TableLease) (Reply, Code) {
	if s.lacksCopy(op) {
		return nil, CodeLeaseNotFound
	}
	x := s.reaches()
	id, renews := op.target()
	r, _ := x.of(id)
	if _, revokes := op.Op.(Revoke); revokes && !op.Copy && !r.Within(x.header.Place) {
		op.Op = TimeToLive{ID: id}
	}
	reply, code := s.dispatch(op.Op)
	if code != CodeOK {
		return nil, code
	}
	if renews && !op.Copy {
		x.addRoute(id, op.Route)
		r, _ = x.of(id)
	}
	return TableLeaseReply{Lease: reply.(LeaseReply), Origin: r.origin, Depth: uint8(r.Depth), Prefix: r.Prefix}, CodeOK
}
