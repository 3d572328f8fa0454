package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// bystander is a correct backup of a group whose backup 2 equivocates.
type bystander struct {
	*Replica
	t   *testing.T
	w   *world
	out Effects
}

func newBystander(t *testing.T, w *world, id int) *bystander {
	b := &bystander{t: t, w: w, Replica: newReplica(Options{Config: w.cfg, Self: id, Signer: w.signers[id], Judge: anyone{}, Counter: 1, VoteHistory: true})}
	b.catchUp.joining = false
	b.Step(Clock{1, 1}, &b.out)
	return b
}

// give hands it frames as the link from a replica would.
func (b *bystander) give(from int, frames ...*wire.Frame) {
	for _, f := range frames {
		if m := b.w.msg(b.t, f); b.Wants(from, m.Message) {
			b.Step(Received{from, m}, &b.out)
		}
	}
}

// propose gives it the proposal of a slot, and returns replica 2's true and false prepare.
func (b *bystander) propose(seq message.Seq) (matching, conflicting *wire.Frame) {
	batch := b.w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: 1}))
	vote := message.Encode(message.Vote{Seq: seq, Digest: batch.Digest()})
	b.give(0, b.w.signed(message.KindPrePrepare, 0, vote), batch)
	return b.w.signed(message.KindPrepare, 2, vote), b.w.signed(message.KindPrepare, 2, message.Encode(message.Vote{Seq: seq, Digest: wire.Digest{9}}))
}

// stabilize has the other replicas commit and certify a slot.
func (b *bystander) stabilize(seq message.Seq) {
	vote := *message.VoteOf(b.log.peek(seq).proposal)
	for _, kind := range []message.Kind{message.KindCommit, message.KindCheckpoint} {
		for id := range 4 {
			if id != b.self && kind == message.KindCommit {
				b.give(id, b.w.plain(kind, id, message.Encode(vote)))
			} else if id != b.self {
				b.give(id, b.w.signed(kind, id, message.Encode(message.Checkpoint{Seq: seq, Time: 1, Root: wire.Digest{5}})))
			}
		}
	}
	if b.log.low != seq || b.log.peek(seq) != nil {
		b.t.Fatalf("slot %d is not stable and compacted", seq)
	}
}

// relayed returns the votes of others that it has sent since the last call.
func (b *bystander) relayed() (frames []*wire.Frame) {
	for _, s := range b.out.Eager {
		if kind := message.Kind(s.Frame.Kind); int(s.Frame.Author) != b.self && (kind == message.KindPrepare || kind == message.KindPrePrepare) {
			frames = append(frames, s.Frame)
		}
	}
	b.out.Eager = nil
	return frames
}

// Replica 2 sends replica 1 a false prepare and replica 3 a true one. Replica 3 must
// convict it, whatever overtakes the relayed vote, and also if that is lost [I6].
func TestEquivocatingBackupIsConvicted(t *testing.T) {
	for name, schedule := range map[string]func(one, three *bystander, matching, conflicting *wire.Frame){
		"the checkpoint overtakes the relayed prepare": func(one, three *bystander, matching, conflicting *wire.Frame) {
			three.give(2, matching)
			one.give(2, conflicting)
			three.stabilize(1)
			three.give(1, one.relayed()...)
		},
		"the checkpoint overtakes both prepares": func(one, three *bystander, matching, conflicting *wire.Frame) {
			one.stabilize(1)
			three.stabilize(1)
			three.give(2, matching)
			one.give(2, conflicting)
			three.give(1, one.relayed()...)
		},
		"the true prepare comes last": func(one, three *bystander, matching, conflicting *wire.Frame) {
			one.give(2, conflicting)
			three.stabilize(1)
			three.give(1, one.relayed()...)
			three.give(2, matching)
		},
		"the link is made later": func(one, three *bystander, matching, conflicting *wire.Frame) {
			three.give(2, matching)
			one.give(2, conflicting)
			one.relayed()
			one.Step(LinkUp{Peer: 3}, &one.out)
			three.give(1, one.relayed()...)
		},
		"the first conflict is lost": func(one, three *bystander, _, conflicting *wire.Frame) {
			one.give(2, conflicting)
			one.relayed()
			one.stabilize(1)
			three.stabilize(1)
			matching, _ := three.propose(2)
			three.give(2, matching)
			_, conflicting = one.propose(2)
			one.give(2, conflicting)
			three.give(1, one.relayed()...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(4)
			one, three := newBystander(t, w, 1), newBystander(t, w, 3)
			one.propose(1)
			matching, conflicting := three.propose(1)
			schedule(one, three, matching, conflicting)
			if got := three.out.Accused; len(got) != 1 || got[0].Culprit != 2 || message.NewOpener(w.cfg, auth.Ed25519{}).Verify(got[0]) != nil {
				t.Fatalf("I6: got evidence %+v, want one proven item against replica 2", got)
			}
		})
	}
}

// An equivocator cannot make the others relay more than one of its votes per checkpoint,
// and a late vote that shows nothing is not verified [I7].
func TestRelayingConflictsIsBounded(t *testing.T) {
	w := newWorld(4)
	one := newBystander(t, w, 1)
	matching, _ := one.propose(1)
	one.stabilize(1)
	if one.Wants(2, w.msg(t, matching).Message) {
		t.Error("I7: a late prepare that matches its slot is verified")
	}
	for seq := message.Seq(2); seq <= 5; seq++ {
		_, conflicting := one.propose(seq)
		one.give(2, conflicting)
	}
	if frames := one.relayed(); len(frames) != 2 {
		t.Errorf("I7: %d frames were relayed, want one prepare and its pre-prepare", len(frames))
	}
}

// A correct replica may vote for another batch in a later view.
func TestLateVoteOfAnotherViewIsNoConflict(t *testing.T) {
	w := newWorld(4)
	three := newBystander(t, w, 3)
	matching, _ := three.propose(1)
	three.give(2, matching)
	three.stabilize(1)
	later := message.Encode(message.Vote{View: 1, Seq: 1, Digest: wire.Digest{9}})
	three.give(2, w.signed(message.KindPrepare, 2, later))
	three.give(1, w.signed(message.KindPrePrepare, 1, later))
	if accused, relayed := three.out.Accused, three.relayed(); len(accused)+len(relayed) > 0 {
		t.Errorf("I6: %d accusations and %d relayed votes, want none", len(accused), len(relayed))
	}
}
