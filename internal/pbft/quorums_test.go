package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// In these tests, f replicas try what takes f+1, or q−1 what takes q.

func (w *world) checkpointOf(t *testing.T, author int, seq message.Seq, root byte) Received {
	k := message.Checkpoint{Seq: seq, Time: 9, Root: wire.Digest{root}}
	return Received{author, w.msg(t, w.signed(message.KindCheckpoint, author, message.Encode(k)))}
}

func TestOneFalseCheckpointHaltsNobody(t *testing.T) {
	w := newWorld(4)
	r, seq := w.replica(1, nil), w.cfg.Params.Interval
	r.checkpoints.add(1, w.checkpointOf(t, 1, seq, 1).Message.Message)
	var e Effects
	r.Step(w.checkpointOf(t, 2, seq, 2), &e)
	if e.Halt != message.ReasonNone || r.Divergence().Seq != 0 {
		t.Fatalf("one replica's checkpoint halts another for %v, or gives it the verdict %+v", e.Halt, r.Divergence())
	}
	r.Step(w.checkpointOf(t, 3, seq, 2), &e)
	if r.Divergence().Seq != seq {
		t.Fatal("f+1 checkpoints contradict the replica's own, and it goes on serving")
	}
	r.Step(w.checkpointOf(t, 0, seq, 2), &e)
	if e.Halt != message.ReasonDiverged {
		t.Errorf("a quorum's checkpoints contradict the replica's own, and it halts for %v", e.Halt)
	}
}

func TestOneReplicaCannotChooseTheStateToFetch(t *testing.T) {
	w := newWorld(4)
	r, e := w.restarted(t, Applied{Partial: true}, func(*Replica) {})
	stable := w.cfg.Params.Interval
	for _, id := range []int{0, 2, 3} {
		r.Step(w.checkpointOf(t, id, stable, 1), e)
	}
	for _, step := range []struct {
		author int
		want   message.Seq
	}{{2, stable}, {3, 2 * stable}} {
		r.Step(w.checkpointOf(t, step.author, 2*stable, 2), e)
		if e.Transfer == nil || e.Transfer.Seq != step.want {
			t.Fatalf("after the later checkpoint of replica %d, the state to fetch is %+v, want that of slot %d", step.author, e.Transfer, step.want)
		}
	}
}

func TestOneFullDiskDoesNotStopWrites(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	for i, id := range []int{2, 3} {
		r.Step(Received{id, w.msg(t, w.plain(message.KindStatus, id, message.Encode(&message.Status{Ask: true, Counter: 1, Full: true})))}, &Effects{})
		if r.Crowded() != (i == 1) {
			t.Errorf("with %d full disks, Crowded is %t", i+1, r.Crowded())
		}
	}
}

// A backup leaves a silent primary whatever one liar votes for, and times the next view only once q have asked for it.
func TestOneReplicaNeitherKeepsNorSkipsAView(t *testing.T) {
	w := newWorld(4)
	r := w.replica(2, nil)
	var e Effects
	wait := func() {
		for range 20 * w.cfg.Params.ViewTimeout {
			e.Reset()
			r.Step(Clock{r.now + 1, 1}, &e)
			r.Step(Synced{r.wal.appended}, &e)
		}
	}
	r.Step(Clock{1, 1}, &e)
	q := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{1}, Number: 1}, [][]byte{[]byte("x")})
	r.Step(Received{FromClient, w.msg(t, q.Frame())}, &e)
	r.Step(Received{3, w.msg(t, w.signed(message.KindPrepare, 3, message.Encode(message.Vote{Seq: 1, Digest: wire.Digest{1}})))}, &e)
	wait()
	if r.view != 1 {
		t.Fatalf("I9: beside a silent primary and one prepare for nothing, the view is %d", r.view)
	}
	for _, step := range []struct {
		author int
		want   message.View
	}{{3, 1}, {0, 2}} {
		r.Step(Received{step.author, w.msg(t, w.signed(message.KindViewChange, step.author, message.Encode(&message.ViewChange{View: 1})))}, &e)
		wait()
		if r.view != step.want {
			t.Fatalf("after the view-change of replica %d, the view is %d, want %d", step.author, r.view, step.want)
		}
	}
}

// A slot that commits without the primary's own certificate causes no sync, but the next window needs one [D3].
func TestPrimaryAsksForTheSyncThatLetsItPropose(t *testing.T) {
	w := newWorld(4)
	r := w.replica(0, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	for seq := message.Seq(1); seq <= w.cfg.Params.Window+2; seq++ {
		e.Reset()
		q := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{byte(seq)}, Number: 1}, [][]byte{[]byte("x")})
		r.Step(Received{FromClient, message.Verified{Message: message.New(q.Frame(), q)}}, &e)
		r.Step(Flush{}, &e)
		if e.Sync {
			r.Step(Synced{r.wal.appended}, &e)
			r.Step(Flush{}, &e)
		}
		s := r.log.peek(seq)
		if s == nil || s.proposal == nil {
			t.Fatalf("I9: slot %d is not proposed", seq)
		}
		for _, id := range []int{1, 2, 3} {
			r.Step(Received{id, w.msg(t, w.plain(message.KindCommit, id, message.Encode(*message.VoteOf(s.proposal))))}, &e)
		}
		if e.Sync {
			r.Step(Synced{r.wal.appended}, &e)
		}
	}
}
