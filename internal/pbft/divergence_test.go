package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Every way in which up to seven replicas sign one of three roots, or nothing. Replica 0 signs the first.
func TestVerdictNeedsMoreThanFDissenters(t *testing.T) {
	for n := quorum.Size(1); n <= 7; n++ {
		for ways := range 1 << (2 * (n - 1)) {
			own, counts := &message.Checkpoint{Seq: 5, Root: wire.Digest{1}}, [4]int{1: 1}
			votes := []*message.Message{message.New(nil, own)}
			for other := range n - 1 {
				root := byte(ways >> (2 * other) & 3)
				if counts[root]++; root != 0 {
					votes = append(votes, message.New(nil, &message.Checkpoint{Seq: 5, Root: wire.Digest{root}}))
				}
			}
			var d divergence
			d.examine(n, votes, own)
			if dissenters := counts[2] + counts[3]; dissenters <= n.F() && d.proven() {
				t.Fatalf("%d liars of %d give a correct replica the verdict %+v", dissenters, n, d.verdict)
			}
			ruledOut, outvoted := max(counts[1], counts[2], counts[3])+counts[0] < n.Quorum(), max(counts[2], counts[3]) > n.F()
			if second := slices.Sorted(slices.Values(counts[1:]))[1]; second > n.F() {
				ruledOut = true // clients may have results of two states
			}
			if d.verdict.NoQuorum != ruledOut || d.proven() != (ruledOut || outvoted) {
				t.Fatalf("%v replicas are silent and sign each root, and the verdict is %+v", counts, d.verdict)
			}
		}
	}
}

// split gives replica 1 the verdict that no quorum can sign a slot.
func (w *world) split(t *testing.T, r *Replica, seq message.Seq) {
	r.checkpoints.add(1, w.checkpointOf(t, 1, seq, 1).Message.Message)
	for _, id := range []int{2, 3} {
		r.Step(w.checkpointOf(t, id, seq, byte(id)), &Effects{})
	}
}

func TestVerdictOutlastsATruncation(t *testing.T) {
	w := newWorld(4)
	var want Divergence
	r, _ := w.restarted(t, Applied{}, func(old *Replica) {
		log := old.eff
		w.split(t, old, 8)
		want = old.Divergence()
		old.Carry(0, log)
	})
	if !want.NoQuorum || r.Divergence() != want {
		t.Errorf("the verdict %+v has become %+v", want, r.Divergence())
	}
}

func TestOnlyALaterStableCheckpointEndsTheVerdict(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	w.split(t, r, 8)
	for _, stable := range []message.Seq{7, 9} {
		for _, id := range []int{0, 2, 3} {
			r.Step(w.checkpointOf(t, id, stable, 1), &Effects{})
		}
		if serves := stable > 8; r.readable() != serves || (r.judge.Judge(&message.Request{}, 0) == Admissible) != serves {
			t.Errorf("slot %d is stable, and the replica serves: %t", stable, !serves)
		}
	}
}

func TestRestartsCannotFillTheLog(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	w.split(t, r, 8)
	probes := 0
	for counter := range uint64(1000) {
		r.divergence.probeAt = 0
		if r.divergence.started(2, counter, 1); r.judge.Due() != 0 {
			probes++
		}
	}
	if probes != maxProbes {
		t.Errorf("a peer's restarts cause %d empty slots", probes)
	}
}

// outvoted restarts replica 1 after slot 12. It has signed root 1 for slots 8 and 12, and was outvoted in the first.
func (w *world) outvoted(t *testing.T) (*Replica, *Effects) {
	return w.restarted(t, Applied{Seq: 12}, func(old *Replica) {
		old.wal.logCheckpoint(old.eff, w.checkpointOf(t, 1, 8, 1).Message.Message)
		old.wal.logCheckpoint(old.eff, w.checkpointOf(t, 1, 12, 1).Message.Message)
		old.wal.logDivergence(old.eff, Divergence{Seq: 8})
	})
}

// Roots are computed in the background, so the others' certificate may come first.
func TestRestartedReplicaIsJudgedByTheStateThatItComputes(t *testing.T) {
	w := newWorld(4)
	for root, want := range map[byte]message.Reason{1: message.ReasonDiverged, 2: message.ReasonNone} {
		for _, first := range []bool{true, false} {
			r, e := w.outvoted(t)
			inputs := []Input{w.checkpointOf(t, 0, 8, 2), w.checkpointOf(t, 2, 8, 2), w.checkpointOf(t, 3, 8, 2)}
			at := map[bool]int{false: len(inputs)}[first]
			for _, in := range slices.Insert(inputs, at, Input(Rooted{message.Checkpoint{Seq: 8, Time: 9, Root: wire.Digest{root}}})) {
				r.Step(in, e)
			}
			if e.Halt != want || want == message.ReasonNone && r.Divergence().Seq != 0 {
				t.Errorf("with root %d as input %d, the replica halts for %v, and has the verdict %+v", root, at, e.Halt, r.Divergence())
			}
		}
	}
}

// Only a verdict excuses another root, because only then may the program have been replaced.
func TestRestartWithoutAVerdictInsistsOnTheSignedRoot(t *testing.T) {
	w := newWorld(4)
	r, e := w.restarted(t, Applied{Seq: 8}, func(old *Replica) {
		old.wal.logCheckpoint(old.eff, w.checkpointOf(t, 1, 8, 1).Message.Message)
	})
	if r.Step(Rooted{message.Checkpoint{Seq: 8, Time: 9, Root: wire.Digest{2}}}, e); e.Halt != message.ReasonDiverged {
		t.Errorf("the replica halts for %v", e.Halt)
	}
}

func TestNoSlotIsSignedAgainAfterTheVerdictHasEnded(t *testing.T) {
	w := newWorld(4)
	r, e := w.outvoted(t)
	r.Step(Rooted{message.Checkpoint{Seq: 8, Time: 9, Root: wire.Digest{2}}}, e)
	for _, id := range []int{0, 2, 3} {
		r.Step(w.checkpointOf(t, id, 8, 2), e)
	}
	e.Reset()
	r.Step(Rooted{message.Checkpoint{Seq: 12, Time: 9, Root: wire.Digest{2}}}, e)
	if e.Halt != message.ReasonNone || len(e.Records) > 0 {
		t.Errorf("I6: the replica halts for %v, and logs %d records", e.Halt, len(e.Records))
	}
}

// A liar withholds its checkpoint from an outvoted replica, and sends the certificate in a view-change.
func TestCertificateInAViewChangeHaltsADivergedReplica(t *testing.T) {
	w := newWorld(4)
	r, e := w.replica(3, nil), &Effects{}
	r.checkpoints.add(3, w.checkpointOf(t, 3, 8, 1).Message.Message)
	r.Step(w.checkpointOf(t, 0, 8, 8), e)
	r.Step(w.checkpointOf(t, 1, 8, 8), e)
	r.Step(Received{2, w.msg(t, w.signed(message.KindViewChange, 2, message.Encode(&message.ViewChange{View: 1, Stable: w.stable(8)})))}, e)
	if e.Halt != message.ReasonDiverged || e.Stable != nil {
		t.Errorf("the replica halts for %v, has the verdict %+v, and takes its state for stable: %t", e.Halt, r.Divergence(), e.Stable != nil)
	}
}

// Their replicas pass over the records of other epochs, and their recovery over the kinds from 0xf0 on.
func TestEarlierReleasesPassOverAVerdict(t *testing.T) {
	w, out := newWorld(4), &Effects{}
	w.replica(1, nil).wal.logDivergence(out, Divergence{Seq: 8})
	r := wire.NewReader(out.Records[0])
	if kind, group, epoch := r.U8(), r.U64(), r.U64(); kind < 0xf0 || group != w.cfg.Group || epoch < 1<<63 {
		t.Errorf("the record has kind %d, group %d and epoch %d", kind, group, epoch)
	}
	next := *w.cfg
	next.Epoch++
	if s := (Restore{Config: &next}); s.Record(out.Records[0]) != nil || s.Divergence().Seq != 0 {
		t.Error("the next epoch takes the verdict")
	}
}

// A replica asks again until a quorum has answered it.
func TestOneRestartCausesOneEmptySlot(t *testing.T) {
	d := divergence{verdict: Divergence{Seq: 8, NoQuorum: true}, starts: make([]starts, 4)}
	d.started(2, 5, 100)
	if d.started(2, 5, 200); d.Due() != 100 || d.starts[2].probes != 1 {
		t.Errorf("an empty slot is due at %d, and %d are counted", d.Due(), d.starts[2].probes)
	}
}

// Only a group without a quorum orders empty slots, and the first votes of such a slot must not end that.
func TestBeingOutvotedLaterDoesNotWeakenTheVerdict(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	w.split(t, r, 8)
	r.checkpoints.add(1, w.checkpointOf(t, 1, 9, 1).Message.Message)
	for _, id := range []int{2, 3} {
		r.Step(w.checkpointOf(t, id, 9, 2), &Effects{})
	}
	if !r.Divergence().NoQuorum {
		t.Errorf("the verdict is %+v", r.Divergence())
	}
}

// Without the record, the right program would refuse the log after a crash.
func TestVerdictIsSynced(t *testing.T) {
	w := newWorld(4)
	r, e := w.replica(1, nil), &Effects{}
	for _, id := range []int{0, 2, 3} {
		e.Reset()
		r.Step(w.checkpointOf(t, id, 8, byte(id)), e)
	}
	if !r.Divergence().NoQuorum || len(e.Records) != 1 || !e.Sync {
		t.Errorf("the verdict %+v has %d records, which are synced: %t", r.Divergence(), len(e.Records), e.Sync)
	}
}

func TestCertificateOfItsSlotEndsALoggedVerdict(t *testing.T) {
	w := newWorld(4)
	r, _ := w.restarted(t, Applied{Seq: 8}, func(old *Replica) {
		old.wal.logDivergence(old.eff, Divergence{Seq: 8})
		old.wal.logStable(old.eff, w.stable(8))
	})
	if r.Divergence().Seq != 0 {
		t.Errorf("a restart brings back the verdict %+v", r.Divergence())
	}
}

// Four of six replicas are a quorum, and the other two can acknowledge a write.
func TestLateReplicaSignsAgainstTheCertificateOnce(t *testing.T) {
	for name, test := range map[string]struct {
		members   int
		restarted bool // since the certificate
		signs     bool
	}{
		"one of six":      {members: 6, signs: true},
		"one of four":     {members: 4},
		"after a restart": {members: 6, restarted: true},
	} {
		w := newWorld(test.members)
		r, e := w.restarted(t, Applied{Seq: 8}, func(old *Replica) {
			if test.restarted {
				old.wal.logStable(old.eff, w.stable(8))
			}
		})
		r.eff = e
		r.adopt(w.stable(8))
		e.Reset()
		r.Step(Rooted{message.Checkpoint{Seq: 8, Time: 9, Root: wire.Digest{2}}}, e)
		if signs := len(e.Sends) > 0 && e.Sync; e.Halt != message.ReasonDiverged || signs != test.signs {
			t.Errorf("%s halts for %v, and signs: %t", name, e.Halt, signs)
		}
	}
}

func TestDisputeNeedsMoreThanFDissenters(t *testing.T) {
	w := newWorld(6)
	r := w.replica(1, nil)
	r.checkpoints.add(1, w.checkpointOf(t, 1, 8, 1).Message.Message)
	for _, id := range []int{0, 2, 3, 4, 5} {
		r.Step(w.checkpointOf(t, id, 8, byte(max(1, id-2))), &Effects{})
		if (r.Disputed() == 8) != (id == 5) {
			t.Errorf("after the checkpoint of replica %d, slot %d is disputed", id, r.Disputed())
		}
	}
}
