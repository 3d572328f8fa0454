package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// The rows of docs/internals/threat-model.md that no other test is about.

// Votes for slots that no window holds are not even paid for, and leave nothing.
func TestVotesBeyondTheWatermarks(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	for _, seq := range []message.Seq{0, r.p.Log + 1, 1 << 63, 1<<64 - 1} {
		v := message.Vote{Seq: seq, Digest: wire.Digest{1}}
		for _, f := range []*wire.Frame{w.signed(message.KindPrePrepare, 0, message.Encode(v)), w.signed(message.KindPrepare, 2, message.Encode(v)), w.plain(message.KindCommit, 2, message.Encode(v))} {
			m, err := message.Decode(w.cfg, f)
			if err != nil {
				continue // no message at all
			}
			if r.Wants(int(f.Author), m) {
				t.Errorf("I7: a %v for slot %d is wanted", m.Kind(), seq)
			}
			e.Reset()
			r.Step(Received{int(f.Author), message.Verified{Message: m}}, &e)
			if len(e.Eager)+len(e.Sends)+len(e.Records) > 0 || r.log.peek(seq) != nil || r.store.Usage().Wants > 0 {
				t.Errorf("I7: a %v for slot %d leaves something", m.Kind(), seq)
			}
		}
	}
}

// However often a member votes, and through whomever it does, it has one vote.
func TestOneMemberOneVote(t *testing.T) {
	w := newWorld(7) // q = 5
	r := w.replica(1, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: 1}))
	v := message.Vote{Seq: 1, Digest: bf.Digest()}
	r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(v)))}, &e)
	r.Step(Received{0, w.msg(t, bf)}, &e)
	for i := range 20 {
		from := 2 + i%5
		r.Step(Received{from, w.msg(t, w.signed(message.KindPrepare, 2, message.Encode(v)))}, &e)
		r.Step(Received{from, w.msg(t, w.plain(message.KindCommit, 2, message.Encode(v)))}, &e)
		r.Step(Synced{r.wal.appended}, &e)
	}
	if s := r.log.peek(1); s.cert != nil || s.committed || r.exec.ordered > 0 {
		t.Fatalf("I1: one member made a quorum: certificate %v, committed %v", s.cert, s.committed)
	}
	for _, id := range []int{3, 4} { // with the own vote and the proposal q
		r.Step(Received{id, w.msg(t, w.signed(message.KindPrepare, id, message.Encode(v)))}, &e)
	}
	if s := r.log.peek(1); s.cert == nil || s.committed {
		t.Fatalf("certificate %v, committed %v after q votes", s.cert, s.committed)
	}
}

// What is authenticated by its link alone counts from that link alone.
func TestCommitsAreNotRelayed(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: 1}))
	r.Step(Received{3, w.msg(t, bf)}, &e)
	for _, id := range []int{0, 1, 2, 3} {
		r.Step(Received{3, w.msg(t, w.plain(message.KindCommit, id, message.Encode(message.Vote{Seq: 1, Digest: bf.Digest()})))}, &e)
	}
	if r.exec.ordered > 0 || r.halted {
		t.Fatalf("I1: one replica spoke for all: executed %d, halted %v", r.exec.ordered, r.halted)
	}
}

// A disk that was set back is found out by the votes that the others hold.
func TestForgottenVotesAreAmnesia(t *testing.T) {
	w := newWorld(4)
	for name, f := range map[string]*wire.Frame{
		"a prepare beyond D + W": w.signed(message.KindPrepare, 1, message.Encode(message.Vote{Seq: w.cfg.Params.Window + 1, Digest: wire.Digest{1}})),
		"a vote in a later view": w.signed(message.KindPrepare, 1, message.Encode(message.Vote{View: 2, Seq: 1})),
		"a later view-change":    w.signed(message.KindViewChange, 1, message.Encode(&message.ViewChange{View: 2})),
		"a later checkpoint":     w.signed(message.KindCheckpoint, 1, message.Encode(w.stable(8).Checkpoint)),
	} {
		r := w.replica(1, nil)
		var e Effects
		r.Step(Clock{1, 1}, &e)
		r.Step(Received{2, w.msg(t, f)}, &e)
		if e.Halt != message.ReasonAmnesia {
			t.Errorf("I6: %s that it does not know of, and it votes on", name)
		}
	}
}

// A pre-prepare that reaches only some of the replicas, whether these can
// commit it or not, holds nothing up for longer than a view change takes.
func TestPrePrepareToFew(t *testing.T) {
	for told := range 4 {
		g := newGroup(t, nil, 1000)
		g.drop = func(from, to int, kind message.Kind) bool {
			return from == 0 && to > told && kind == message.KindPrePrepare
		}
		g.ask(1)
		g.run(5 * int(g.w.cfg.Params.ViewTimeout))
		for id := range g.all {
			if g.done[id] != 1 {
				t.Fatalf("I9: %d backups were told of the batch; executed %v", told, g.done)
			}
		}
	}
}

// A primary that orders, but never what a client waits for, is left.
func TestEmptyBatchesAreNoProgress(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	now := message.Ticks(1)
	r.Step(Clock{now, 1}, &e)
	q := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Number: 1, Session: message.SessionID{1}}, [][]byte{[]byte("x")})
	r.Step(Received{FromClient, w.msg(t, q.Frame())}, &e)
	for seq := message.Seq(1); r.view == 0; seq++ {
		if now > 2*r.monitor.timeout {
			t.Fatalf("I9: a request waits for %d ticks behind %d empty batches", now, seq)
		}
		bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: int64(seq)}))
		v := message.Vote{Seq: seq, Digest: bf.Digest()}
		r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(v)))}, &e)
		r.Step(Received{0, w.msg(t, bf)}, &e)
		for _, id := range []int{0, 2, 3} {
			r.Step(Received{id, w.msg(t, w.plain(message.KindCommit, id, message.Encode(v)))}, &e)
		}
		r.Step(Synced{r.wal.appended}, &e)
		now += 2
		r.Step(Clock{now, 1}, &e)
	}
}

// Views that fail make time-outs longer, up to a bound, and work makes them
// short again.
func TestTimeoutsGrowAndShrink(t *testing.T) {
	p := newWorld(4).cfg.Params
	p.Interval, p.Log, p.Window, p.ViewMax = 4, 8, 4, 8*p.ViewTimeout
	g := newGroup(t, &p, 1000)
	g.drop = func(_, _ int, kind message.Kind) bool { return kind == message.KindNewView }
	g.ask(1)
	g.run(60 * int(p.ViewTimeout))
	longest := message.Ticks(0)
	for _, r := range g.all {
		longest = max(longest, r.monitor.timeout)
		if r.monitor.timeout > p.ViewMax {
			t.Fatalf("I9: a time-out of %d ticks, allowed are %d", r.monitor.timeout, p.ViewMax)
		}
	}
	if longest < 2*p.ViewTimeout {
		t.Fatalf("after failed views the time-out is still %d", longest)
	}
	g.drop = func(int, int, message.Kind) bool { return false }
	g.run(20 * int(p.ViewTimeout))
	for n := range uint64(40) {
		g.ask(n + 2)
		g.run(3)
	}
	for id, r := range g.all {
		if g.done[id] != 41 || r.monitor.timeout != p.ViewTimeout {
			t.Fatalf("I9: replica %d executed %d requests and has a time-out of %d ticks, the base is %d", id, g.done[id], r.monitor.timeout, p.ViewTimeout)
		}
	}
}

// A client that reaches one backup alone is served, without a view change.
func TestRequestToOneBackup(t *testing.T) {
	g := newGroup(t, nil, 1000)
	q := message.NewRequest(g.w.cfg, g.w.client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{1}, Number: 1}, [][]byte{[]byte("x")})
	g.step(2, Received{FromClient, message.Verified{Message: message.New(q.Frame(), q)}})
	g.run(2 * int(g.w.cfg.Params.ViewTimeout))
	for id, r := range g.all {
		if g.done[id] != 1 || r.view != 0 {
			t.Fatalf("I9: executed %v, replica %d is in view %d", g.done, id, r.view)
		}
	}
}

// Who shows an old checkpoint in its view-change takes nobody back to it.
func TestNewViewTakesTheHighestCheckpoint(t *testing.T) {
	w := newWorld(4)
	p := w.prepared(message.Vote{View: 0, Seq: 2, Digest: wire.Digest{1}})
	changes := []*change{
		{ViewChange: &message.ViewChange{View: 1, Prepared: []message.Prepared{p}}, author: 0},
		{ViewChange: &message.ViewChange{View: 1, Stable: w.stable(8)}, author: 1},
		{ViewChange: &message.ViewChange{View: 1, Stable: w.stable(4)}, author: 2},
	}
	if stable, picks := choose(changes, 1); message.SeqOf(stable) != 8 || len(picks) != 0 {
		t.Fatalf("I1: the view begins above slot %d with %v", message.SeqOf(stable), picks)
	}
}

// A primary whose disk stands still gives its view up, but not again and again.
func TestStalledDiskAbdicates(t *testing.T) {
	w := newWorld(4)
	r := w.replica(0, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	r.Step(DiskStall{}, &e)
	if r.view != 1 || r.active {
		t.Fatalf("I9: the primary stays in view %d", r.view)
	}
	r.view, r.active, r.wal.votable = 4, true, 0 // primary again, and nothing became stable since
	r.Step(DiskStall{}, &e)
	if r.view != 4 {
		t.Fatal("I9: it gives up every view that it gets")
	}
	for seq, slowest := range []message.Ticks{r.p.ViewTimeout, 1} { // all disks are slow, then no more
		r.monitor.slowest = slowest
		r.eff = &e
		r.adopt(w.stable(message.Seq(seq + 1)))
		r.Step(DiskStall{}, &e)
		if left := r.view != 4; left != (slowest == 1) {
			t.Fatalf("I9: after slots that took %d ticks it is in view %d", slowest, r.view)
		}
	}
}

// A replica that left its view alone may vote only in a new one: the primary gives
// its view up for it, but no liar has it do so more than once a minute.
func TestLoneReplicaVotesAgain(t *testing.T) {
	g := newGroup(t, nil, 1_700_000_000_000)
	g.drop = func(from, to int, _ message.Kind) bool { return from == 3 || to == 3 }
	g.run(1)
	g.ask(1)
	if g.run(100); g.all[3].view != 1 || g.all[0].view != 0 {
		t.Fatalf("replica 3 is in view %d, the others in %d", g.all[3].view, g.all[0].view)
	}
	g.drop = func(int, int, message.Kind) bool { return false }
	last := message.View(0)
	for n := range 1300 {
		g.ask(uint64(2 + n))
		g.run(10)
		if r := g.all[3]; r.active && r.canVote() && g.done[3] == g.done[0] && n > 600 && last == 0 {
			last = r.view
		}
		// Replica 2 lies from now on: it is far ahead.
		if last != 0 {
			for id := range g.all {
				g.give(2, id, g.w.plain(message.KindStatus, 2, message.Encode(&message.Status{View: 100, Ask: true})))
			}
		}
	}
	if last == 0 {
		t.Fatal("I9: replica 3 does not vote again")
	}
	if v := g.all[0].view; v > 3 {
		t.Fatalf("I9: %d views in two minutes, and one liar made them", v)
	}
}
