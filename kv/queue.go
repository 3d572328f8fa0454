package kv

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

// The operations with which contended transactions take turns. They need protocol version 4.
const (
	opTicketedPrepare = 84
	opQueue           = 85
)

// Queue takes or renews a place in the keyspace's queue for some keys, and needs the permission to
// read and write them. Parts that come later and conflict with it are refused. The place ends when a
// Prepare with its Ticket is accepted, with a Queue without keys, or 2 s after the last Queue.
type Queue struct {
	Ticket        uint64 // not 0
	Reads, Writes [][]byte
	// Bar takes no place. It keeps users who may not write Writes from locking them, for up to 2 s.
	Bar bool
}

// QueueReply answers Queue.
type QueueReply struct {
	Turn  bool // the keys are free, and no other place comes first
	Ahead int  // places that do
}

// RefusalReply answers a Prepare with a Ticket that has done nothing, where CodeConflict would say too little.
type RefusalReply struct {
	Stale  bool   // its compares fail, and it has MustHold
	Late   bool   // somebody who waited for the transaction's other locks has had it aborted
	Silent string // a keyspace of the manifest that has not answered earlier transactions
}

// Encode implements Op.
func (op Queue) Encode() []byte { return encoded(op) }

func (op Queue) encode(w *wire.Writer) {
	w.U8(opQueue)
	w.U64(op.Ticket)
	for _, keys := range [][][]byte{op.Reads, op.Writes} {
		w.U16(uint16(len(keys)))
		for _, key := range keys {
			w.Bytes(key)
		}
	}
	w.Bool(op.Bar)
}

func (r QueueReply) encode(w *wire.Writer) {
	w.U8(opQueue)
	w.Bool(r.Turn)
	w.U16(uint16(r.Ahead))
}

func (r RefusalReply) encode(w *wire.Writer) {
	w.U8(opTicketedPrepare)
	w.Bool(r.Stale)
	w.Bool(r.Late)
	w.Bytes([]byte(r.Silent))
}

func (d *decoder) ticket() uint64 {
	ticket := d.U64()
	if ticket == 0 {
		d.Fail()
	}
	return ticket
}

// queuedKeys reads at most as many keys as the compares and branches of a part have.
func (d *decoder) queuedKeys() (keys [][]byte) {
	for n := d.Count(3*d.limits.TxnOps, 4); n > 0 && d.Err() == nil; n-- {
		keys = append(keys, d.key(MaxKey))
	}
	return keys
}

// asTxn returns a transaction that needs the same locks and permissions.
func (op Queue) asTxn() (txn Txn) {
	for _, key := range op.Reads {
		txn.Then = append(txn.Then, Range{Interval: Key(key)})
	}
	for _, key := range op.Writes {
		txn.Then = append(txn.Then, DeleteRange{Interval: Key(key)})
	}
	return txn
}

func (s *store) owner() twophase.Owner { return twophase.OwnerOf(s.client, s.userName) }

// wantedKeys is lockedKeys with the client key's grants and the user's permissions.
func (s *store) wantedKeys(op Txn) []twophase.Key {
	keys := lockedKeys(op)
	for i, k := range keys {
		roleReads := s.rights != nil && !s.rights.write.cover(Key(k.Name))
		keys[i].ReadOnly = !k.Write && (roleReads || s.grants.Of(k.Name) < machine.RightWrite)
	}
	return keys
}

// queue runs a Queue. takePlace is Ledger.Queue or Ledger.ClaimTurn.
func (s *store) queue(op Queue, takePlace func(*twophase.Ledger, twophase.Caller, []twophase.Key) (bool, int)) (Reply, Code) {
	var reply QueueReply
	caller, keys := twophase.Caller{Owner: s.owner(), Ticket: op.Ticket}, s.wantedKeys(op.asTxn())
	switch ledger := twophase.Of(s.rows, true); {
	case ledger == nil:
		return nil, CodeMalformed
	case op.Bar:
		ledger.Bar(keys)
	case len(keys) == 0:
		ledger.Leave(caller)
	default:
		reply.Turn, reply.Ahead = takePlace(ledger, caller, keys)
	}
	return reply, CodeOK
}
