package kv

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// The operations of transactions across keyspaces and of snapshots. They need protocol version 3.
// Programs use them through Client.Transact, Table.Txn and Table.Snapshot of package client.
const (
	opPrepare = 67
	opCancel  = 68
	opBarrier = 69
	opPause   = 70
)

// Prepare is one keyspace's part of a transaction across keyspaces. It locks the part's keys
// and changes none. The replicas apply a branch once all keyspaces have accepted their parts.
type Prepare struct {
	Manifest []byte // opaque; it names the client, the deadline and all parts
	// Part holds compares, puts, ranges and deletes of single keys. It has no put with a Lease, no nested
	// transactions, and no ranges at or filtered by a revision.
	Part Txn

	// Ticket is random and the same for all attempts of a transaction; see Queue. Unless it is 0, the
	// part needs protocol version 4, and may be answered with a RefusalReply.
	Ticket uint64
	// MustHold has a part with a Ticket refused if its compares fail, so that it locks nothing.
	MustHold bool
}

// PrepareReply answers Prepare with the replies of both branches, because the other parts decide
// which one runs. In them, the revision of the transaction's own writes is 0.
type PrepareReply struct {
	Holds      bool    // the part's compares hold
	Then, Else []Reply // Then is empty unless they do
}

// Cancel aborts a transaction at the first keyspace of its manifest, unless it has been decided.
// Only the transaction's client may send it. It needs no user, and works on a shard that has split.
type Cancel struct{ Manifest []byte }

// CancelReply answers Cancel. If neither flag is set, the keyspace does not know the outcome.
type CancelReply struct {
	Aborted, Committed bool
	Succeeded          bool  // of a committed transaction: Then ran
	Time               int64 // the keyspace's agreed time, in milliseconds since 1970
}

// Barrier is a read that returns only the revision, once no transaction is about to write to
// Keys. It needs the permission to read them, and is answered with a CompactReply.
type Barrier struct{ Keys Interval }

// Pause stops the keyspace's writes for up to 2 s, and for at most a quarter of the time, so that
// a snapshot can find all shards of a table unchanged. It needs the permission to read all keys.
type Pause struct {
	Token  uint64 // random; a pause ends early once all its tokens have resumed
	Resume bool
	// PartsOnly stops only new parts of transactions, for up to 15 s, so that the
	// locks can end before the pause proper. Resume ends both.
	PartsOnly bool
}

// PauseReply answers Pause.
type PauseReply struct {
	Paused bool
	Millis int64 // for which the pause lasts or, if there is none, until one may begin
}

// Encode implements Op.
func (op Prepare) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op Cancel) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op Barrier) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op Pause) Encode() []byte { return encoded(op) }

func (op Prepare) encode(w *wire.Writer) {
	if op.Ticket == 0 {
		w.U8(opPrepare)
	} else {
		w.U8(opTicketedPrepare)
		w.U64(op.Ticket)
		w.Bool(op.MustHold)
	}
	w.Bytes(op.Manifest)
	op.Part.encode(w)
}

func (op Cancel) encode(w *wire.Writer) {
	w.U8(opCancel)
	w.Bytes(op.Manifest)
}

func (op Barrier) encode(w *wire.Writer) {
	w.U8(opBarrier)
	op.Keys.encode(w)
}

func (op Pause) encode(w *wire.Writer) {
	w.U8(opPause)
	w.U64(op.Token)
	w.Bool(op.Resume)
	w.Bool(op.PartsOnly)
}

func (r PrepareReply) encode(w *wire.Writer) {
	w.U8(opPrepare)
	w.Bool(r.Holds)
	for _, replies := range [][]Reply{r.Then, r.Else} {
		w.U16(uint16(len(replies)))
		for _, reply := range replies {
			reply.encode(w)
		}
	}
}

func (r CancelReply) encode(w *wire.Writer) {
	w.U8(opCancel)
	w.Bool(r.Aborted)
	w.Bool(r.Committed)
	w.Bool(r.Succeeded)
	w.I64(r.Time)
}

func (r PauseReply) encode(w *wire.Writer) {
	w.U8(opPause)
	w.Bool(r.Paused)
	w.I64(r.Millis)
}

func (d *decoder) partOp(code uint8) Op {
	var op Prepare
	switch code {
	case opTicketedPrepare:
		op.Ticket, op.MustHold = d.ticket(), d.Bool()
	case opQueue:
		return Queue{Ticket: d.ticket(), Reads: d.queuedKeys(), Writes: d.queuedKeys(), Bar: d.Bool()}
	case opCancel:
		return Cancel{Manifest: d.manifest()}
	case opBarrier:
		return Barrier{Keys: d.interval()}
	case opPause:
		return Pause{Token: d.U64(), Resume: d.Bool(), PartsOnly: d.Bool()}
	}
	op.Manifest = d.manifest()
	op.Part = d.flatTxn()
	return op
}

// manifest checks only the length, like all versions. See store.decodeManifest for the rest.
func (d *decoder) manifest() []byte {
	raw := d.Bytes(twophase.MaxManifest)
	if len(raw) > twophase.NarrowManifest {
		d.require(protocol.WideTransactions)
	}
	return raw
}

func (d *decoder) flatTxn() Txn {
	if d.U8() != opTxn {
		d.Fail()
	}
	op := d.txn().(Txn)
	if !isFlat(op) {
		d.refuse(CodeNotFlat)
	}
	return op
}

// isFlat reports whether a transaction can be the part of a larger one: all that it depends on
// can be locked.
func isFlat(op Txn) bool {
	for _, c := range op.Compares {
		if !c.single() {
			return false
		}
	}
	for _, branch := range [][]Op{op.Then, op.Else} {
		for _, o := range branch {
			flat := false
			switch o := o.(type) {
			case Put:
				flat = o.Lease == 0
			case DeleteRange:
				flat = o.single()
			case Range:
				flat = o.single() && !o.Part && o.Revision <= 0 && o.MinMod|o.MaxMod|o.MinCreate|o.MaxCreate == 0
			}
			if !flat {
				return false
			}
		}
	}
	return true
}

func (d *decoder) partReply(code uint8) Reply {
	switch code {
	case opTicketedPrepare:
		return RefusalReply{Stale: d.Bool(), Late: d.Bool(), Silent: string(d.Bytes(twophase.NarrowManifest))}
	case opQueue:
		return QueueReply{Turn: d.Bool(), Ahead: int(d.U16())}
	case opCancel:
		return CancelReply{Aborted: d.Bool(), Committed: d.Bool(), Succeeded: d.Bool(), Time: d.I64()}
	case opPause:
		return PauseReply{Paused: d.Bool(), Millis: d.I64()}
	}
	branch := func() (replies []Reply) {
		for n := d.Count(TxnOpsCeiling, 2); n > 0 && d.Err() == nil; n-- {
			replies = append(replies, d.simpleReply(d.U8()))
		}
		return replies
	}
	return PrepareReply{Holds: d.Bool(), Then: branch(), Else: branch()}
}
