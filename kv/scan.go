package kv

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

const opScan = 89

// Scan is one shard's share of a read across shards; package client uses it for a Table. It sees
// every transaction that was acknowledged before, and holds none up. Unlike its Op alone, it may
// miss a concurrent transaction and yet see a later write. It needs protocol version 4.
type Scan struct {
	Op Op // a Range or a Barrier
	// Ticket is 0 at first. If transactions are about to write to the keys, the answer is then a
	// ScanReply instead of Op's. With the ticket from that, the Scan waits for just those transactions.
	Ticket int64
}

// ScanReply answers a Scan that must be sent again, with a ticket.
type ScanReply struct{ Ticket int64 }

// Encode implements Op.
func (op Scan) Encode() []byte { return encoded(op) }

func (op Scan) encode(w *wire.Writer) {
	w.U8(opScan)
	w.I64(op.Ticket)
	op.Op.encode(w)
}

func (r ScanReply) encode(w *wire.Writer) {
	w.U8(opScan)
	w.I64(r.Ticket)
}

func (d *decoder) scan() Op {
	op := Scan{Ticket: d.I64()}
	if code := d.U8(); op.Ticket >= 0 && (code == opRange || code == opBarrier) {
		op.Op = d.opOf(code)
	} else {
		d.Fail()
	}
	return op
}

func (s *store) runScan(op Scan) (Reply, Code) {
	switch ledger, claims := twophase.Of(s.rows, false), appendClaims(nil, op.Op); {
	case ledger == nil || len(claims) == 0:
	case op.Ticket == 0:
		ticket, rows := ledger.NewestLock(claims[0])
		machine.Pay(s.rows, patience+rows)
		if ticket != 0 {
			return ScanReply{ticket}, CodeOK
		}
	default:
		admitted, rows := ledger.AdmitScan(claims[0], op.Ticket)
		machine.Pay(s.rows, patience+rows)
		if !admitted {
			ledger.UrgeHolders(claims)
			return nil, CodeConflict // which the replica discards, as after waits
		}
	}
	return s.dispatch(op.Op)
}
