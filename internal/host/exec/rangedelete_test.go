package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// Counting these keys in one slot would cost three times the bound.
func TestLargeDeleteTakesBoundedSlots(t *testing.T) {
	const txns, keys = 16, 16 * kv.MaxTxnOps
	x := newTable(t, 0, 0)
	for i := range txns {
		var op kv.Txn
		for j := range kv.MaxTxnOps {
			op.Then = append(op.Then, kv.Put{Key: append([]byte{1, byte(i), byte(j)}, make([]byte, 3000)...)})
		}
		x.expect(kv.CodeOK, left, op)
	}
	owed := 0
	x.onReport = func(r *Report) {
		for _, u := range r.Uses {
			owed += u.Extra
		}
		for _, w := range r.Deferred {
			owed += ExtraWork(w.Cost, 1, 0)
		}
	}
	op := kv.DeleteRange{Interval: kv.Prefix([]byte{1})}
	for slots, before := 0, 0; ; slots++ {
		r, answered := x.try(left, op)
		if work := owed - before; work > maxDueCost*5/8 {
			t.Fatalf("I9: slot %d costs %d", slots, work)
		}
		if before = owed; !answered && slots < 20 {
			continue
		}
		if reply, _ := r.Reply.(kv.DeleteReply); reply.Deleted != keys || slots < 3 {
			t.Fatalf("after %d slots, %d of %d keys are deleted", slots, reply.Deleted, keys)
		}
		break
	}
	if owed < keys*6000/64 {
		t.Errorf("the client is charged only %d for its count", owed)
	}
	if reply := x.expect(kv.CodeOK, left, op).Reply.(kv.DeleteReply); reply.Deleted != 0 {
		t.Errorf("a repetition deletes %d keys", reply.Deleted)
	}
}

// An operation that ran and was reported as left out would be sent again, and run twice.
func TestOnlyTheWaitingDeleteOfARequestIsLeftOut(t *testing.T) {
	x := newTable(t, 0, 0)
	var fill kv.Txn
	for i := range 100 {
		fill.Then = append(fill.Then, kv.Put{Key: append([]byte{1, byte(i)}, make([]byte, 8000)...)})
	}
	x.expect(kv.CodeOK, left, fill)
	q := x.next(left, 2, kv.DeleteRange{Interval: kv.Prefix([]byte{1})}.Encode(), kv.Put{Key: []byte("k")}.Encode())
	results, err := message.DecodeResults(x.ask(q).Result, 2)
	if err != nil || results[0] != nil || results[1] == nil {
		t.Errorf("a waiting delete and a put are answered with %x, %v", results, err)
	}
}
