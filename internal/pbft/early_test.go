package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// TestBatchesAheadOfPrePrepares: a correct primary sends every batch ahead of
// its pre-prepare; none of them may be refused as unwanted, however many slots
// pass between two checkpoints. (They were, and each slot then waited a tick
// for a fetch.)
func TestBatchesAheadOfPrePrepares(t *testing.T) {
	w := newWorld(4)
	var out Effects
	r := (&Restore{Config: w.cfg}).Replica(Options{Config: w.cfg, Self: 1, Signer: w.signers[1], Judge: anyone{}, Counter: 1}, Applied{}, true, &out)
	r.Step(Clock{Now: 1, Wall: 10}, &out)
	for i := range int(w.cfg.Params.Interval) - 1 {
		out.Reset()
		b := &message.Batch{Time: 10}
		batchFrame := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: 10, Requests: []wire.Digest{{byte(i), byte(i >> 8), 1}}}))
		b.Requests = []wire.Digest{{byte(i), byte(i >> 8), 1}}
		v := message.Vote{Seq: message.Seq(i + 1), Digest: batchFrame.Digest()}
		r.Step(Received{0, message.Verified{Message: message.New(batchFrame, b)}}, &out)
		r.Step(Received{0, message.Verified{Message: message.New(w.signed(message.KindPrePrepare, 0, message.Encode(v)), &v)}}, &out)
		for _, e := range out.Events {
			if e.Kind == EventIgnored {
				t.Fatalf("slot %d: %v", i+1, e.Reason)
			}
		}
	}
	// Without pre-prepares there is an end to it.
	ignored := 0
	for i := range 3 * int(w.cfg.Params.Window) {
		out.Reset()
		b := &message.Batch{Time: int64(i)}
		f := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(b))
		r.Step(Received{0, message.Verified{Message: message.New(f, b)}}, &out)
		ignored += len(out.Events)
	}
	if ignored != int(w.cfg.Params.Window) {
		t.Fatalf("%d of 3 W early batches were refused, not W", ignored)
	}
}

// A primary gains no room for early batches by proposing one of them in many slots [I7].
func TestEarlyBatchFreesItsPlaceOnce(t *testing.T) {
	w := newUnverifiedWorld(4)
	r, room := w.replica(1, nil), 2*int(w.cfg.Params.Window)
	var out Effects
	r.Step(Clock{Now: 1, Wall: 10}, &out)
	send := func(time int64) wire.Digest {
		f := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: time}))
		r.Step(Received{0, w.msg(t, f)}, &out)
		return f.Digest()
	}
	repeated := send(10)
	for seq := range message.Seq(8) {
		r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{Seq: seq + 1, Digest: repeated})))}, &out)
	}
	for i := range 2 * room {
		send(int64(11 + i))
	}
	if early := r.store.Usage().Batches - 1; early != room {
		t.Errorf("I7: %d batches without a pre-prepare are held, want %d", early, room)
	}
}
