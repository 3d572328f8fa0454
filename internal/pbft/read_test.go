package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// readOf hands replica r a read and returns what it is to answer at once.
func readOf(r *Replica, client byte, op string) []DueRead {
	var e Effects
	r.Step(Reading{auth.PublicKey{client}, &message.Read{Nonce: 1, Keyspace: []byte("k"), Ops: [][]byte{[]byte(op)}}}, &e)
	if len(e.Records)+len(e.Sends)+len(e.Eager) > 0 || e.Sync {
		panic("I8: a read writes or says something")
	}
	return e.Reads
}

// A replica that holds a stable certificate of a slot that it has not executed
// has dropped what it prepared up to there; reads wait for that slot all the
// same.
func TestReadWaitsForCollectedSlots(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	if got := readOf(r, 1, "x"); len(got) != 1 || got[0].Late {
		t.Fatalf("the empty state is not read: %v", got)
	}
	for _, id := range []int{0, 2, 3} {
		r.Step(Received{id, w.msg(t, w.signed(message.KindCheckpoint, id, message.Encode(w.stable(8).Checkpoint)))}, &e)
	}
	if r.log.low != 8 || r.exec.ordered != 0 {
		t.Fatal("setup", r.log.low, r.exec.ordered)
	}
	if got := readOf(r, 1, "x"); len(got) != 0 {
		t.Fatalf("I8: slot 8 is stable, slot 0 executed, and a read is answered: %v", got)
	}
}

// What waits is bounded, for one client and for all; it ends after a base
// time-out, and nothing is left of it.
func TestWaitingReadsAreBounded(t *testing.T) {
	w := newWorld(4)
	p := w.cfg.Params
	p.ClientCount, p.PendingCount, p.ClientSize, p.PendingSize = 4, 6, 2000, 2500
	r := w.replica(1, &p)
	r.log.prepared = 1 // and not executed
	var e Effects
	r.Step(Clock{1, 1}, &e)
	late := func(client byte, ops ...string) (out []bool) {
		for _, op := range ops {
			for _, d := range readOf(r, client, op) {
				out = append(out, d.Late)
			}
		}
		return out
	}
	if got := late(1, "a", "b", "c", "d", "e"); len(got) != 1 || !got[0] {
		t.Fatalf("I7: the fifth read of one client: %v", got)
	}
	if got := late(2, string(make([]byte, 1900))); len(got) != 1 || !got[0] {
		t.Fatalf("I7: a read above the client's bytes: %v", got)
	}
	if got := late(2, "f", "g", "h"); len(got) != 1 || !got[0] {
		t.Fatalf("I7: the seventh read: %v", got)
	}
	e.Reset()
	r.Step(Clock{1 + p.ViewTimeout - 1, 1}, &e)
	if len(e.Reads) != 0 || !e.Wake {
		t.Fatalf("%d reads end early, wake %v", len(e.Reads), e.Wake)
	}
	e.Reset()
	r.Step(Clock{1 + p.ViewTimeout, 1}, &e)
	if len(e.Reads) != 6 || !e.Reads[0].Late || e.Wake {
		t.Fatalf("%d reads end, wake %v", len(e.Reads), e.Wake)
	}
	if len(r.reads.waiting)+len(r.reads.quota.each)+r.reads.quota.total.size != 0 {
		t.Fatalf("left over: %+v", r.reads)
	}
}

// A replica whose state is not to be trusted yet, or no more, is silent, and
// forgets what waited.
func TestUnreadableStateIsNotRead(t *testing.T) {
	w := newWorld(4)
	for name, spoil := range map[string]func(r *Replica){
		"joining":   func(r *Replica) { r.catchUp.joining = true },
		"repairing": func(r *Replica) { r.catchUp.behind = true },
		"stopped":   func(r *Replica) { r.stopped = true },
	} {
		r := w.replica(1, nil)
		r.log.prepared = 1
		readOf(r, 1, "waits")
		spoil(r)
		var e Effects
		in := Reading{auth.PublicKey{1}, &message.Read{Keyspace: []byte("k"), Ops: [][]byte{{1}}}}
		r.Step(in, &e)
		if len(e.Reads) != 0 || len(r.reads.waiting) != 0 || len(e.Events) != 1 || e.Events[0].Reason != message.ReasonUnreadable {
			t.Errorf("%s: %d answers, %d wait, events %v", name, len(e.Reads), len(r.reads.waiting), e.Events)
		}
	}
}

// Nobody relays reads.
func TestReadIsNotRelayed(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.Step(Received{2, w.msg(t, (&message.Read{Keyspace: []byte("k"), Ops: [][]byte{{1}}}).Frame(w.cfg))}, &e)
	if len(e.Reads) != 0 || len(e.Events) != 1 || e.Events[0].Reason != message.ReasonRelayed {
		t.Fatalf("%d answers, events %v", len(e.Reads), e.Events)
	}
}

// An early read waits for the lower of its horizon and the barrier, and overtakes the reads that wait for more.
func TestEarlyReadWaitsOnlyForItsHorizon(t *testing.T) {
	r := newWorld(4).replica(1, nil)
	r.log.prepared = 3 // and none is executed
	var e Effects
	r.Step(Clock{1, 1}, &e)
	for _, q := range []message.Read{
		{Nonce: 1}, {Nonce: 2, Early: true, Horizon: 1 << 60}, {Nonce: 3, Early: true, Horizon: 2}, {Nonce: 4, Early: true},
	} {
		r.Step(Reading{auth.PublicKey{1}, &q}, &e)
	}
	for executed, want := range [][]uint64{{4}, nil, {3}, {1, 2}} {
		r.reads.release(1, message.Seq(executed), true, &e)
		var got []uint64
		for _, d := range e.Reads {
			if !d.Late {
				got = append(got, d.Read.Nonce)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("after slot %d the reads %v are answered, want %v", executed, got, want)
		}
		e.Reset()
	}
	if len(r.reads.waiting)+len(r.reads.quota.each) != 0 {
		t.Errorf("left over: %+v", r.reads)
	}
}
