package kv_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func inTurnOps() []kv.Op {
	return []kv.Op{kv.InTurn{Ticket: 1, Op: kv.Queue{Ticket: 1, Writes: [][]byte{[]byte("a")}}},
		kv.InTurn{Ticket: 1, Op: kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("a")}}}}}
}

func TestExclusiveTurnsNeedProtocol8AndTheRightToWrite(t *testing.T) {
	for version, want := range map[int]kv.Code{protocol.V7: kv.CodeMalformed, protocol.V8: kv.CodeDenied} {
		g := newGuarded(t)
		g.protocol = version
		for _, op := range inTurnOps() {
			if code := g.do("reader", op).Code; code != want {
				t.Errorf("under protocol %d, a user who may only read the key gets %v for %+v", version, code, op)
			}
		}
	}
}

func TestWriteInTurnKeepsTheRulesOfItsTransaction(t *testing.T) {
	g := newGuarded(t)
	g.protocol = protocol.V8
	create := kv.InTurn{Ticket: 1, Op: kv.Txn{Compares: []kv.Compare{kv.Absent([]byte("new"))}, Then: []kv.Op{kv.Put{Key: []byte("new")}}}}
	for _, want := range []bool{true, false} {
		if r := g.do(kv.Root, create); r.Code != kv.CodeOK || r.Reply.(kv.TxnReply).Succeeded != want {
			t.Errorf("got %+v, and the compare should hold: %t", r, want)
		}
	}
	if !(kv.Machine{}).Grows(create.Encode()) {
		t.Error("a write in turn passes the quota")
	}
	limits := kv.LimitsAt(protocol.V8, machine.Limits{})
	sized := func(value int) kv.Txn {
		return kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("k"), Value: make([]byte, value)}}}
	}
	fits := limits.OpBytes - len(sized(0).Encode())
	for value, want := range map[int]error{fits: nil, fits + 1: kv.CodeTooLarge} {
		if _, err := limits.DecodeOp(kv.InTurn{Ticket: 1, Op: sized(value)}.Encode()); err != want {
			t.Errorf("a value of %d bytes gets %v, want %v", value, err, want)
		}
	}
}

func TestExclusiveTurnEndsOnlyWithAWriteWhoseComparesHold(t *testing.T) {
	const now = 1000
	r := ledgerRows{newMendRows(), twophase.Open(twophase.Env{Rows: newMendRows(), Keyspace: "a", Time: now, Present: now, Claims: true,
		Counts: new(twophase.Counts), Send: func(twophase.Notice) {}})}
	put := kv.Put{Key: []byte("k")}
	write := func(ticket uint64, compares ...kv.Compare) kv.Op {
		return kv.InTurn{Ticket: ticket, Op: kv.Txn{Compares: compares, Then: []kv.Op{put}}}
	}
	for i, step := range []struct {
		op   kv.Op
		want kv.Code
	}{
		{kv.InTurn{Ticket: 1, Op: kv.Queue{Ticket: 1, Writes: [][]byte{put.Key}}}, kv.CodeOK},
		{put, kv.CodeConflict},
		{write(2), kv.CodeConflict},
		{write(1, kv.ModIs(put.Key, 7)), kv.CodeOK},
		{put, kv.CodeConflict},
		{write(1), kv.CodeOK},
		{put, kv.CodeOK},
	} {
		call := machine.Call{Keyspace: []byte("a"), Time: now, Protocol: protocol.V8, Op: step.op.Encode()}
		if got, err := kv.DecodeResult(kv.Machine{}.Execute(r, call)); err != nil || got.Code != step.want {
			t.Fatalf("step %d gets %v, %v, want %v", i, got.Code, err, step.want)
		}
	}
}

func TestInTurnHoldsOnlyAClaimOrAWrite(t *testing.T) {
	write := kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("k")}}}
	for _, op := range []kv.InTurn{{Op: write}, {Ticket: 1, Op: kv.Txn{}}, {Ticket: 1, Op: write.Then[0]}, {Ticket: 1, Op: kv.Queue{Ticket: 2}},
		{Ticket: 1, Op: kv.Queue{Ticket: 1, Bar: true}}, {Ticket: 1, Op: kv.InTurn{Ticket: 1, Op: write}}} {
		if _, err := kv.DecodeOp(op.Encode()); err != kv.CodeMalformed {
			t.Errorf("%+v gets %v", op, err)
		}
	}
}
