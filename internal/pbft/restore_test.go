package pbft

import (
	"crypto/sha256"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// The log of a newcomer names no slot before its first sync, and so the newcomer
// votes on none [D3].
func TestNewcomerVotesOnceItsLogNamesTheEpoch(t *testing.T) {
	w := newWorld(4)
	next := []byte("next")
	last := w.certify(message.Checkpoint{Seq: 9, Time: 9, Root: wire.Digest{8}, Mark: sha256.Sum256(next)})
	after, err := w.cfg.Close(message.NewClosing(next, last), w.cfg.Members, auth.Ed25519{})
	if err != nil {
		t.Fatal(err)
	}
	w.cfg = after
	primary := after.Primary(0)
	self := (primary + 1) % 4
	var e Effects
	r := (&Restore{Config: after}).Replica(Options{Config: after, Self: self, Signer: w.signers[self], Judge: anyone{}, Counter: 1}, Applied{}, true, &e)
	r.catchUp.joining = false
	prepares := func(in Input) (n int) {
		e.Reset()
		r.Step(in, &e)
		for _, s := range append(e.Eager, e.Sends...) {
			if message.Kind(s.Frame.Kind) == message.KindPrepare {
				n++
			}
		}
		return n
	}
	batch := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: 10}))
	vote := message.Vote{Seq: after.Base.Seq + 1, Digest: batch.Digest()}
	early := prepares(Clock{1, 10}) + prepares(Received{primary, w.msg(t, batch)}) +
		prepares(Received{primary, w.msg(t, w.signed(message.KindPrePrepare, primary, message.Encode(vote)))})
	if early > 0 {
		t.Error("D3: a newcomer voted before its log named the epoch")
	}
	if prepares(Synced{r.wal.appended}) != 1 {
		t.Error("no vote after the sync")
	}
}

// a cut loses D of unsynced votes of a view that was left, memory does not.
func TestCutKeepsD(t *testing.T) {
	w := newWorld(4)
	r := w.replica(2, nil)
	var e Effects
	r.Step(Clock{Now: 1, Wall: 1}, &e)
	b := &message.Batch{Time: 1}
	bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(b))
	r.Step(Received{0, w.msg(t, bf)}, &e)
	r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{View: 0, Seq: 32, Digest: bf.Digest()})))}, &e)
	if s := r.log.peek(32); s == nil || !s.voted {
		t.Fatal("setup: no vote")
	}
	// two others leave view 0: joined before any sync
	r.Step(Received{1, w.msg(t, w.signed(message.KindViewChange, 1, message.Encode(&message.ViewChange{View: 1})))}, &e)
	r.Step(Received{3, w.msg(t, w.signed(message.KindViewChange, 3, message.Encode(&message.ViewChange{View: 1})))}, &e)
	if r.view != 1 {
		t.Fatal("setup: view")
	}
	var carry Effects
	r.Carry(0, &carry) // the flush is over: the log is cut
	r.Step(Synced{r.wal.appended}, &e)
	s := Restore{Config: w.cfg}
	for _, rec := range carry.Records {
		if err := s.Record(rec); err != nil {
			t.Fatal(err)
		}
	}
	if s.mark < r.wal.mark {
		t.Fatalf("I6: D in memory is %d (votes up to %d are allowed), D of the log %d (abstains up to %d)", r.wal.mark, r.wal.voteLimit(), s.mark, s.mark+r.p.Window)
	}
}

// a primary that lags is killed with its own pre-prepare.
func TestOwnPrePrepareIsNoAmnesia(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil) // primary of view 1; was cut off since slot 0
	var e Effects
	r.Step(Clock{Now: 1, Wall: 1}, &e)
	b := &message.Batch{Time: 1}
	bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(b))
	r.store.AddBatch(bf, b)
	var certs []message.Prepared
	for seq := message.Seq(1); seq <= 40; seq++ {
		certs = append(certs, w.prepared(message.Vote{View: 0, Seq: seq, Digest: bf.Digest()}))
	}
	for _, id := range []int{2, 3} {
		r.Step(Received{id, w.msg(t, w.signed(message.KindViewChange, id, message.Encode(&message.ViewChange{View: 1, Prepared: certs})))}, &e)
	}
	r.Step(Synced{r.wal.appended}, &e)
	r.Step(Synced{r.wal.appended}, &e)
	if !r.active || r.view != 1 || !r.wal.viewDurable() {
		t.Fatal("setup", r.active, r.view)
	}
	nv := message.NewViewOf(r.views.newView)
	echo := nv.Proposals[39].Frame
	r.Step(Received{3, w.msg(t, echo)}, &e)
	if r.halted {
		t.Fatalf("I6: a Byzantine replica sent replica 1 its own pre-prepare of slot 40 back: halted for %v (D %d, W %d)", e.Halt, r.wal.mark, r.p.Window)
	}
}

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
	own := w.msg(t, w.signed(message.KindCheckpoint, 1, message.Encode(w.stable(8).Checkpoint)))
	r, e := w.restarted(t, Applied{Partial: true}, func(r *Replica) { r.wal.logCheckpoint(r.eff, own.Message) })
	r.Step(Received{2, own}, e)
	if r.halted {
		t.Fatalf("I6: halted for a vote that its log holds: %v", e.Halt)
	}
}

// An idle group says nothing unasked, so a replica whose rows are repaired must ask what it has missed.
func TestResumedReplicaCatchesUpWithAnIdleGroup(t *testing.T) {
	g := newGroup(t, nil, 1000)
	log := &Restore{Config: g.w.cfg}
	var started, resumed Effects
	r := log.Replica(Options{Config: g.w.cfg, Self: 3, Signer: g.w.signers[3], Judge: anyone{}, Counter: 1}, Applied{Partial: true}, true, &started)
	g.all[3] = r
	g.apply(3, &started)
	g.run(10)
	g.all[3] = nil
	g.ask(1)
	g.run(1000)
	g.all[3] = r
	g.run(10)
	if r.catchUp.joining || g.done[0] != 1 || g.done[3] != 0 {
		t.Fatalf("setup: joining %t, executed %v", r.catchUp.joining, g.done)
	}
	log.Resume(r, Applied{}, &resumed)
	g.apply(3, &resumed)
	g.run(1000)
	if g.done[3] != 1 {
		t.Errorf("I9: executed %v", g.done)
	}
}
