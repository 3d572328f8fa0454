package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// TestLaggardOvertakes: a replica that missed many slots fetches them faster than
// the group orders new ones.
func TestLaggardOvertakes(t *testing.T) {
	g := newGroup(t, nil, 1<<40)
	g.drop = func(from, to int, _ message.Kind) bool { return from == 3 || to == 3 }
	number := uint64(0)
	order := func(slots int) {
		for range slots {
			number++
			g.ask(number)
			g.run(1)
		}
	}
	order(150)
	g.drop = func(int, int, message.Kind) bool { return false }
	order(60) // each a tick
	if first, last := g.all[0].exec.ordered, g.all[3].exec.ordered; first < 150 || last < first-1 {
		t.Errorf("I9: of %d slots the laggard has executed %d, 60 ticks after its links came back", first, last)
	}
}

// TestPrimaryForgetsTheClock: a slot that it did not vote for as a backup says
// nothing of a replica that proposes.
func TestPrimaryForgetsTheClock(t *testing.T) {
	g := newGroup(t, nil, 1<<40)
	g.run(1) // clocks are set
	r := g.all[0]
	r.log.offClock = 1
	g.ask(1)
	g.run(5)
	if got := r.Report(0).State; r.exec.ordered != 1 || got != "" {
		t.Errorf("after slot %d the primary says of itself that it %s", r.exec.ordered, got)
	}
}

// TestFarBehind: what a replica does all the time costs no more if it is far behind:
// while it fetches a state the group orders a hundred thousand slots.
func TestFarBehind(t *testing.T) {
	g := newGroup(t, nil, 1<<40)
	r := g.all[3]
	r.log.low, r.log.top = 1<<60, 1<<60+5
	if s := r.openSlot(); s != nil {
		t.Error("a slot is open that it knows nothing of:", s.seq)
	}
}

// a batch that is only in the archive is forgotten while a certificate names it.
func TestArchiveKeepsWhatACertificateNames(t *testing.T) {
	w := newWorld(4)
	p := w.cfg.Params
	r := w.replica(1, &p)
	var e Effects
	r.eff = &e
	old := &message.Batch{Time: 1}
	of := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(old))
	r.store.AddBatch(of, old)
	r.deliver(1, of.Digest(), r.store.Batch(of.Digest()))
	last := 16 * p.Log // 8192: the archive is full
	for seq := message.Seq(2); seq <= last; seq++ {
		if seq%p.Interval == 1 {
			r.adopt(w.stable(seq - 1))
		}
		r.deliver(seq, wire.Digest{}, r.store.Batch(wire.Digest{}))
	}
	r.eff = nil
	r.wal.mark = last
	if r.store.Find(of.Digest()) == nil {
		t.Fatal("setup: dropped already")
	}
	// The faulty primary orders the batch of slot 1 once more, in slot last+2; it is prepared here.
	v := message.Vote{View: 0, Seq: last + 2, Digest: of.Digest()}
	r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(v)))}, &e)
	r.Step(Received{2, w.msg(t, w.signed(message.KindPrepare, 2, message.Encode(v)))}, &e)
	if s := r.log.peek(last + 2); s == nil || !s.certain {
		t.Fatal("setup: not prepared")
	}
	// The slot after it executes, and the checkpoint at last becomes stable.
	r.eff = &e
	r.deliver(last+1, wire.Digest{}, r.store.Batch(wire.Digest{}))
	for id := range 3 {
		id = []int{0, 2, 3}[id]
		k := w.signed(message.KindCheckpoint, id, message.Encode(w.stable(last).Checkpoint))
		r.Step(Received{id, w.msg(t, k)}, &e)
	}
	if r.log.low != last {
		t.Fatal("setup: low", r.log.low)
	}
	r.eff = &e
	if r.content(of.Digest(), 0) == nil {
		t.Fatal("I9: the batch of a prepared certificate above the low watermark is forgotten (everywhere): slot 8194 never executes, no view-change with its certificate is complete")
	}
}

// one who catches up executes all that others kept, and keeps no more of it than they.
func TestCatchUpForgets(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.eff = &e
	r.adopt(w.stable(40 * r.p.Log)) // the others' checkpoint
	for seq := message.Seq(1); seq <= 41*r.p.Log; seq++ {
		r.deliver(seq, wire.Digest{}, r.store.Batch(wire.Digest{}))
	}
	r.Held(func(what string, have, most int) {
		if have > most {
			t.Errorf("%d %s, where %d are allowed", have, what, most)
		}
	})
}

// own root differs from the stable one that was adopted before.
func TestDivergedLaggardHalts(t *testing.T) {
	w := newWorld(4)
	r := w.replica(3, nil)
	var e Effects
	r.eff = &e
	r.deliver(1, wire.Digest{}, r.store.Batch(wire.Digest{}))
	r.adopt(w.stable(1))
	r.eff = nil
	r.Step(Rooted{message.Checkpoint{Seq: 1, Time: 9, Root: wire.Digest{0xbb}}}, &e)
	if !r.halted {
		t.Fatalf("I4: own root of slot 1 differs from the stable certificate of slot 1, and the replica goes on")
	}
}

// what a replica one slot behind the stable checkpoint needs is dropped.
func TestOneSlotLateIsNotLost(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.eff = &e
	for seq := message.Seq(1); seq <= 84; seq++ {
		q := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Number: uint64(seq), Session: message.SessionID{1}}, [][]byte{make([]byte, 1<<20)})
		b := &message.Batch{Time: int64(seq), Requests: []wire.Digest{q.Frame().Digest()}}
		bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(b))
		r.store.KeepRequest(q)
		r.store.AddBatch(bf, b)
		x := r.content(bf.Digest(), 0)
		r.deliver(seq, bf.Digest(), x)
		r.eff.Execute = nil
	}
	r.adopt(w.stable(64)) // IntervalSize = 64 MiB: a checkpoint every 64 such slots
	if r.store.Executed(64) == nil {
		t.Fatalf("slot 64 is forgotten in the moment in which checkpoint 64 becomes stable, with 20 slots of 1 MiB executed above it: a replica that still lacks one body of slot 64 can never catch up")
	}
}

// The archive reaches below the stable checkpoint only while somebody may need it.
func TestArchiveFollowsTheSlowestPeer(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	r.eff, r.offers.enabled = &Effects{}, true
	late := 2 * r.p.Window
	advance := func(to message.Seq, peers ...int) {
		for seq := r.exec.ordered + 1; seq <= to; seq++ {
			r.deliver(seq, wire.Digest{}, r.store.Batch(wire.Digest{}))
		}
		for _, id := range peers {
			r.catchUp.reached(id, to)
		}
		r.adopt(w.stable(to))
	}
	oldest := func(want message.Seq, why string) {
		t.Helper()
		if r.store.Executed(want) == nil || r.store.Executed(want-1) != nil {
			t.Fatalf("%s: the archive does not begin at slot %d", why, want)
		}
	}
	advance(2*late, 0, 2, 3)
	oldest(late+1, "no peer lags")
	advance(4*late, 0, 2)
	oldest(2*late+1, "a peer lags")
	advance(6*late, 0, 2, 3)
	oldest(5*late+1, "the peer has caught up")
	if r.Carry(4*late, &Effects{}) {
		t.Fatal("D4: the log may be truncated although only it has slots that the rows lack")
	}
	advance(8*late, 0, 2, 3)
	if !r.Carry(6*late, &Effects{}) {
		t.Fatal("a flush that always takes a checkpoint interval never lets the log be truncated")
	}
	advance(10*late, 0, 2, 3)
	oldest(9*late+1, "the log was truncated")
}
