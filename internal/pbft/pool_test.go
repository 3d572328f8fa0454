package pbft

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// request is one of client, with a body of so many bytes.
func (w *world) request(number uint64, size int) *message.Request {
	return message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Number: number, Session: message.SessionID{1}}, [][]byte{make([]byte, size)})
}

// What cannot be held is known before its signature is paid for; a body that an
// accepted batch names is taken all the same.
func TestRoom(t *testing.T) {
	w := newWorld(4)
	p := w.cfg.Params
	p.ClientCount = 2
	r := w.replica(1, &p)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	for number := range uint64(2) {
		q := w.request(number+1, 1)
		if got := r.screenRequest(q); got != VerdictAccept {
			t.Fatalf("request %d: %v", number+1, got)
		}
		r.Step(Received{FromClient, w.msg(t, q.Frame())}, &e)
		if got := r.screenRequest(q); got != VerdictDuplicate {
			t.Fatalf("request %d, again: %v", number+1, got)
		}
	}
	body := w.request(3, 1)
	if got := r.screenRequest(body); got != VerdictThrottled {
		t.Fatalf("one too many: %v", got)
	}
	bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: 1, Requests: []wire.Digest{body.Frame().Digest()}}))
	r.Step(Received{0, w.msg(t, bf)}, &e)
	r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{Seq: 1, Digest: bf.Digest()})))}, &e)
	if got := r.screenRequest(body); got != VerdictAccept {
		t.Fatalf("a body that is waited for: %v", got)
	}
}

// However many requests a replica sends on that are held already, there is a place for one
// that is not, which is the next to be proposed; and only for one [I9].
func TestReplicaHasAPlace(t *testing.T) {
	w := newWorld(4)
	p := w.cfg.Params
	p.ClientCount = 2
	r := w.replica(1, &p)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	for _, from := range []int{FromClient, 2} {
		for number := range uint64(2) {
			r.Step(Received{from, w.msg(t, w.request(number+1, 1).Frame())}, &e)
		}
	}
	guest, other := w.request(3, 1), w.request(4, 1)
	r.Step(Received{2, w.msg(t, guest.Frame())}, &e)
	r.Step(Received{2, w.msg(t, other.Frame())}, &e)
	if one, two := r.screenRequest(guest), r.screenRequest(other); one != VerdictDuplicate || two != VerdictThrottled {
		t.Errorf("I9: beyond the room one is %v and one more %v", one, two)
	}
	if next := r.pool.pick(1, 1<<20, turn{}, func(*entry) bool { return true }); next[0].request.Number != 3 {
		t.Errorf("I9: request %d is the next", next[0].request.Number)
	}
}

// A client that sends its requests to the primary alone holds up the group
// once, not in every slot.
func TestBodiesComeAlong(t *testing.T) {
	g := newGroup(t, nil, 1000)
	fetches := 0
	g.drop = func(_, _ int, kind message.Kind) bool {
		if kind == message.KindFetch {
			fetches++
		}
		return false
	}
	g.run(1)
	for number := range uint64(20) {
		before := fetches
		q := g.w.request(number+1, 1)
		g.step(0, Received{FromClient, g.w.msg(t, q.Frame())})
		g.step(0, Flush{})
		g.run(5)
		if g.done[1] != int(number)+1 {
			t.Fatalf("I9: of %d requests %d executed", number+1, g.done[1])
		}
		if fetched := fetches - before; (number == 0) != (fetched > 0) {
			t.Fatalf("request %d: %d fetches", number+1, fetched)
		}
	}
}

// Under load a request may be old when its turn to be sent to the primary comes:
// the slots under way then are not held against the primary, later ones are.
func TestLoadDeposesNobody(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	now, seq := message.Ticks(1), message.Seq(0)
	r.Step(Clock{now, 1}, &e)
	slot := func(requests ...*message.Request) {
		seq++
		b := &message.Batch{Time: int64(seq)}
		for _, q := range requests {
			b.Requests = append(b.Requests, q.Frame().Digest())
		}
		bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(b))
		v := message.Vote{Seq: seq, Digest: bf.Digest()}
		r.Step(Received{0, w.msg(t, bf)}, &e)
		r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(v)))}, &e)
		r.Step(Synced{r.wal.appended}, &e)
		for _, id := range []int{0, 2, 3} {
			r.Step(Received{id, w.msg(t, w.plain(message.KindCommit, id, message.Encode(v)))}, &e)
		}
		if r.exec.ordered != seq {
			t.Fatal("setup", r.exec.ordered, seq)
		}
	}
	tick := func() { now++; r.Step(Clock{now, 1}, &e) }
	const many = 200
	var waiting []*message.Request
	for number := range uint64(many) {
		q := w.request(number+1, 1)
		waiting = append(waiting, q)
		r.Step(Received{FromClient, w.msg(t, q.Frame())}, &e)
		if number < uint64(w.cfg.Params.ClientCount) != (r.pool.find(q) != nil) {
			t.Fatal("setup", number)
		}
	}
	waiting = waiting[:w.cfg.Params.ClientCount]
	for _, q := range waiting { // the primary has others of this client, and takes these once it is told
		for range 5 {
			if tick(); r.view != 0 {
				t.Fatalf("I9: after %d ticks a primary is deposed that orders what it gets", now)
			}
			slot()
		}
		slot(q)
	}
	r.Step(Received{FromClient, w.msg(t, w.request(many+1, 1).Frame())}, &e)
	for range 3 * r.monitor.timeout {
		if tick(); r.view != 0 {
			return
		}
		slot()
	}
	t.Fatalf("I9: a client was starved for %d ticks, and the view was not left", 3*r.monitor.timeout)
}

// A request that only one replica has, and that was lost when it was first sent
// on, executes once links are whole, also if that replica left the view for it.
func TestRelayIsRepeated(t *testing.T) {
	g := newGroup(t, nil, 1000)
	g.run(1)
	g.drop = func(from, _ int, kind message.Kind) bool { return from == 2 && kind == message.KindRequest }
	g.step(2, Received{FromClient, g.w.msg(t, g.w.request(1, 1).Frame())})
	for n := 0; g.all[2].view == 0; n++ {
		if n > 200 {
			t.Fatal("setup")
		}
		g.run(1)
	}
	g.drop = func(int, int, message.Kind) bool { return false }
	g.run(300)
	if g.done[0] != 1 || g.done[2] != 1 || g.all[2].armed() {
		t.Fatalf("I9: after 3 s the request is executed %v, and replica 2 waits: %v", g.done, g.all[2].armed())
	}
}

// from is when a request may execute, by the time of its batch.
type from int64

func (from) Due() int64 { return 0 }
func (from) Full() bool { return false }
func (f from) Judge(_ *message.Request, now int64) Admission {
	if now < int64(f) {
		return NotNow
	}
	return Admissible
}

// A replica's clock is ahead by most of what is allowed, and a client has it take a request
// that may execute from now on. The primary, with the right time, may not order it yet: it is
// not left for that. It is left if the others' clocks allow it too.
func TestFastClockBlamesNobody(t *testing.T) {
	for late, want := range map[int64]message.View{0: 0, 1000: 1} {
		w := newWorld(4)
		r := newReplica(Options{Config: w.cfg, Self: 3, Signer: w.signers[3], Judge: from(5000), Counter: 1})
		r.catchUp.joining = false
		var e Effects
		r.Step(Clock{1, 5000 + late}, &e)
		r.Step(Received{FromClient, w.msg(t, w.request(1, 1).Frame())}, &e)
		for now := range r.monitor.timeout + 100 {
			r.Step(Clock{now + 2, 5000 + late + int64(now)}, &e)
		}
		if r.view != want {
			t.Errorf("I9: %d ms after a request may execute by the clock that is ahead, the replica is in view %d, not %d", late, r.view, want)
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
		q := message.NewRequest(w.cfg, client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{1}, Number: number}, [][]byte{make([]byte, size)})
		r.Step(Received{FromClient, message.Verified{Message: message.New(q.Frame(), q)}}, &e)
		return r.pool.find(q) != nil
	}
	eighth := 1<<12 - len(w.request(1, 0).Frame().Raw())
	for id := range byte(8) {
		hostile := auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{100 + id}, 32)))
		for number := uint64(1); give(hostile, number, eighth); number++ {
		}
	}
	if r.pool.quota.total.size < r.p.PendingSize*7/8 {
		t.Fatalf("setup: %d bytes are pending", r.pool.quota.total.size)
	}
	if !give(w.client, 1, 100) {
		t.Fatal("I9: an honest client is told for ever that all are busy")
	}
	if r.pool.quota.total.size > r.p.PendingSize {
		t.Fatalf("I7: %d bytes are pending", r.pool.quota.total.size)
	}
}
