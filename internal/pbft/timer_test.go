package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// a primary makes itself ever more time.
func TestPrimaryCannotStretchTheTimeout(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	now := message.Ticks(1)
	r.Step(Clock{now, 1}, &e)
	var seen []message.Ticks
	for seq := message.Seq(1); seq <= 5; seq++ {
		b := &message.Batch{Time: 1}
		if seq > 0 {
			b.Requests = nil
			b.Time = int64(seq)
		}
		bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(b))
		v := message.Vote{View: 0, Seq: seq, Digest: bf.Digest()}
		r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(v)))}, &e)
		for range r.monitor.timeout - 2 { // the primary withholds the batch
			now++
			r.Step(Clock{now, 1}, &e)
		}
		r.Step(Received{0, w.msg(t, bf)}, &e)
		for _, id := range []int{0, 2, 3} {
			r.Step(Received{id, w.msg(t, w.plain(message.KindCommit, id, message.Encode(v)))}, &e)
		}
		if r.exec.ordered != seq || r.view != 0 {
			t.Fatal("setup", r.exec.ordered, r.view)
		}
		for _, id := range []int{0, 2, 3} {
			r.Step(Received{id, w.msg(t, w.signed(message.KindCheckpoint, id, message.Encode(w.stable(seq).Checkpoint)))}, &e)
		}
		seen = append(seen, r.monitor.timeout)
	}
	if r.monitor.timeout > 2*w.cfg.Params.ViewTimeout {
		t.Fatalf("I9: view 0 was never left; its time-out grew from %d ticks to %v", w.cfg.Params.ViewTimeout, seen)
	}
}

// pre-prepares sent ahead are never counted against a primary that starves.
func TestSlotsSentAheadCountAgainstThePrimary(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	now := message.Ticks(1)
	r.Step(Clock{now, 1}, &e)
	type slotOf struct {
		v  message.Vote
		bf *wire.Frame
	}
	var all []slotOf
	for seq := message.Seq(1); seq <= 480; seq++ {
		b := &message.Batch{Time: int64(seq % 900)}
		b.Requests = nil
		bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: int64(seq)}))
		v := message.Vote{View: 0, Seq: seq, Digest: bf.Digest()}
		all = append(all, slotOf{v, bf})
		r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(v)))}, &e)
	}
	q := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Number: 1, Session: message.SessionID{1}}, [][]byte{[]byte("x")})
	r.Step(Received{FromClient, w.msg(t, q.Frame())}, &e)
	for _, s := range all {
		for range 48 {
			now++
			r.Step(Clock{now, 1}, &e)
			if r.view != 0 {
				t.Logf("left after %d ticks", now)
				return
			}
		}
		r.Step(Received{0, w.msg(t, s.bf)}, &e)
		r.Step(Synced{r.wal.appended}, &e)
		for _, id := range []int{0, 2, 3} {
			r.Step(Received{id, w.msg(t, w.plain(message.KindCommit, id, message.Encode(s.v)))}, &e)
		}
		if r.exec.ordered != s.v.Seq {
			t.Fatal("setup", r.exec.ordered, s.v.Seq)
		}
	}
	t.Fatalf("a client was starved for %d ticks (T = %d); the view was not left", now, r.monitor.timeout)
}

// ahead plays a primary that has a slot prepared far ahead of those that it orders,
// so that reads wait for it, and orders what is asked for quickly, or nothing. It
// returns the view after so many ticks.
func ahead(t *testing.T, every message.Ticks) message.View {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	order := func(seq message.Seq, now message.Ticks) {
		bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: int64(seq)}))
		v := message.Vote{Seq: seq, Digest: bf.Digest()}
		r.Step(Received{0, w.msg(t, bf)}, &e)
		r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(v)))}, &e)
		for _, id := range []int{2, 3} {
			r.Step(Received{id, w.msg(t, w.signed(message.KindPrepare, id, message.Encode(v)))}, &e)
		}
		for _, id := range []int{0, 2, 3} {
			r.Step(Received{id, w.msg(t, w.plain(message.KindCommit, id, message.Encode(v)))}, &e)
		}
		r.Step(Synced{r.wal.appended}, &e)
	}
	order(r.p.Window, 1)
	next := message.Seq(1)
	for now := message.Ticks(2); now < 10*r.p.ViewTimeout && r.view == 0; now++ {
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
	for _, every := range []message.Ticks{0, 40} {
		if ahead(t, every) == 0 {
			t.Errorf("I9: one slot is ahead, one comes every %d ticks, and the primary stays", every)
		}
	}
}
