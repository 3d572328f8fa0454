package kv

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

const opInTurn = 86

// InTurn is a step of a writer that has lost to others, and now wants a turn in which ordinary writes wait too.
// Package client uses it for Update. It needs protocol version 8.
//
// With a Queue, it claims that turn for Queue.Writes. The turn lasts for at most 1.5 s, and those keys then
// get no other for at least as long. With a Txn, it is the write that may pass, and ends the turn if its compares hold.
type InTurn struct {
	Ticket uint64 // not 0
	Op     Op     // a Queue with the same Ticket and no Bar, or a Txn that may write
}

// Encode implements Op.
func (op InTurn) Encode() []byte { return encoded(op) }

// inTurnBytes is what an InTurn adds to an operation. It does not count against the limits.
const inTurnBytes = 1 + 8

func (op InTurn) encode(w *wire.Writer) {
	w.U8(opInTurn)
	w.U64(op.Ticket)
	op.Op.encode(w)
}

func (d *decoder) inTurn() Op {
	op := InTurn{Ticket: d.ticket()}
	valid := false
	switch code := d.U8(); code {
	case opQueue:
		queue := d.partOp(code).(Queue)
		op.Op, valid = queue, queue.Ticket == op.Ticket && !queue.Bar
	case opTxn:
		op.Op = d.txn()
		valid = !ReadOnly(op.Op)
	}
	if !valid {
		d.Fail()
	}
	return op
}

// withoutTurn returns an operation without the InTurn around it, and that one's ticket or 0.
func withoutTurn(op Op) (Op, uint64) {
	if in, ok := op.(InTurn); ok {
		return in.Op, in.Ticket
	}
	return op, 0
}

// waitsForTurn is waits for the exclusive turns of other callers.
func (s *store) waitsForTurn(op Op, ticket uint64) bool {
	ledger := twophase.Of(s.rows, false)
	return ledger.HasExclusiveTurns() && !ledger.AdmitWrite(twophase.Caller{Owner: s.owner(), Ticket: ticket}, appendClaims(nil, withoutTable(op)))
}

// runInTurn runs the operation of an InTurn.
func (s *store) runInTurn(op Op, ticket uint64) (Reply, Code) {
	if queue, ok := op.(Queue); ok {
		return s.queue(queue, (*twophase.Ledger).ClaimTurn)
	}
	reply, code := s.dispatch(op)
	if txn, _ := reply.(TxnReply); txn.Succeeded {
		if ledger := twophase.Of(s.rows, false); ledger != nil {
			ledger.Leave(twophase.Caller{Owner: s.owner(), Ticket: ticket})
		}
	}
	return reply, code
}

// runUnlessWaiting runs an allowed operation, unless it must wait for a lock or for another caller's turn.
func (s *store) runUnlessWaiting(op Op) (Reply, Code) {
	op, ticket := withoutTurn(op)
	if s.waits(op) || s.waitsForTurn(op, ticket) {
		return nil, CodeConflict
	}
	if ticket != 0 {
		return s.runInTurn(op, ticket)
	}
	return s.dispatch(op)
}
