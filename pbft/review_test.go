package pbft

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/wire"
)

// The attempts of a hostile reviewer (docs/attacks.md, "Found by review").

// restarted is replica 1 after a start with a log of what write records.
func (w *world) restarted(t *testing.T, applied Applied, write func(r *Replica)) (*Replica, *Effects) {
	t.Helper()
	old := w.replica(1, nil)
	var e Effects
	old.eff = &e
	write(old)
	s := Restore{Config: w.cfg}
	for _, record := range e.Records {
		if err := s.Record(record); err != nil {
			t.Fatal(err)
		}
	}
	e.Reset()
	return s.Replica(Options{Config: w.cfg, Self: 1, Signer: w.signers[1], Judge: anyone{}, Counter: 2}, applied, false, &e), &e
}

// Who has lost its rows and not its log is reminded of its own checkpoint, and
// remembers it: that is no amnesia.
func TestOwnCheckpointIsRemembered(t *testing.T) {
	w := newWorld(4)
	own := w.msg(t, w.signed(KindCheckpoint, 1, w.stable(8).Checkpoint.encode()))
	r, e := w.restarted(t, Applied{Partial: true}, func(r *Replica) { r.logCheckpoint(own.Message) })
	r.Step(Received{2, own}, e)
	if r.halted {
		t.Fatalf("I6: halted for a vote that its log holds: %v", e.Halt)
	}
}

// Who asks where a view change stands, and again, is sent its long messages at
// the rate of all repair [I7].
func TestAskingCostsAtARate(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	for seq := Seq(1); seq <= r.p.Log; seq++ {
		cert := w.prepared(Vote{Seq: seq})
		r.slot(seq).cert = &cert
	}
	r.eff = &e
	r.leave(2, ReasonJoin)
	mine := r.change.frame
	theirs := w.msg(t, w.signed(KindViewChange, 3, (&ViewChange{View: 2, Prepared: r.change.Prepared}).encode()))
	r.Step(Received{3, theirs}, &e)
	sent := 0
	const ticks = 50
	for now := range Ticks(ticks) {
		r.Step(Clock{now + 2, 1}, &e)
		for range 100 {
			e.Reset()
			r.Step(Received{3, w.msg(t, w.plain(KindStatus, 3, (&Status{Ask: true, Counter: 1}).encode()))}, &e)
			for _, s := range append(e.Eager, e.Sends...) {
				sent += len(s.Frame.Raw())
			}
		}
	}
	if most := repairBurst + ticks*(repairRate+10_000) + len(mine.Raw()); sent > most || sent < repairBurst/2 {
		t.Fatalf("%d MiB were sent to one replica in half a second, allowed are %d", sent>>20, most>>20)
	}
}

// ahead plays a primary that has a slot prepared far ahead of those that it orders,
// so that reads wait for it, and orders what is asked for quickly, or nothing. It
// returns the view after so many ticks.
func ahead(t *testing.T, every Ticks) View {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	order := func(seq Seq, now Ticks) {
		bf := w.plain(KindBatch, wire.NoAuthor, (&Batch{Time: int64(seq)}).encode())
		v := Vote{Seq: seq, Digest: bf.Digest()}
		r.Step(Received{0, w.msg(t, bf)}, &e)
		r.Step(Received{0, w.msg(t, w.signed(KindPrePrepare, 0, v.encode()))}, &e)
		for _, id := range []int{2, 3} {
			r.Step(Received{id, w.msg(t, w.signed(KindPrepare, id, v.encode()))}, &e)
		}
		for _, id := range []int{0, 2, 3} {
			r.Step(Received{id, w.msg(t, w.plain(KindCommit, id, v.encode()))}, &e)
		}
		r.Step(Synced{r.appended}, &e)
	}
	order(r.p.Window, 1)
	next := Seq(1)
	for now := Ticks(2); now < 10*r.p.ViewTimeout && r.view == 0; now++ {
		r.Step(Clock{now, int64(now)}, &e)
		if every > 0 && now%every == 0 && next < r.p.Window {
			order(next, now)
			next++
		}
		e.Reset()
	}
	return r.view
}

// A slot that is prepared above a gap is something that the primary owes: reads
// wait for it.
func TestGapsAreOwed(t *testing.T) {
	for _, every := range []Ticks{0, 40} {
		if ahead(t, every) == 0 {
			t.Errorf("I9: one slot is ahead, one comes every %d ticks, and the primary stays", every)
		}
	}
}

// Eight clients that keep all the room for requests full, to the last byte, leave
// some for another's first.
func TestCrowdLeavesRoom(t *testing.T) {
	w := newWorld(4)
	p := w.cfg.Params
	p.PendingSize, p.ClientSize = 64<<12, 8<<12
	r := w.replica(1, &p)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	give := func(client auth.Signer, number uint64, size int) bool {
		q := NewRequest(w.cfg, client, Request{Keyspace: []byte("k"), Session: SessionID{1}, Number: number}, [][]byte{make([]byte, size)})
		r.Step(Received{FromClient, Verified{&Message{Frame: q.frame, body: q}}}, &e)
		return r.pending.byKey[q.key()] != nil
	}
	eighth := 1<<12 - len(w.request(1, 0).frame.Raw())
	for id := range byte(8) {
		hostile := auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{100 + id}, 32)))
		for number := uint64(1); give(hostile, number, eighth); number++ {
		}
	}
	if r.pending.size < r.p.PendingSize*7/8 {
		t.Fatalf("setup: %d bytes are pending", r.pending.size)
	}
	if !give(w.client, 1, 100) {
		t.Fatal("I9: an honest client is told for ever that all are busy")
	}
	if r.pending.size > r.p.PendingSize {
		t.Fatalf("I7: %d bytes are pending", r.pending.size)
	}
}
