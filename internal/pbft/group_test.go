package pbft

import (
	"encoding/binary"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// group is replicas whose disks are instant and whose links lose nothing but
// what drop says. A replica that is nil is gone.
type group struct {
	t    *testing.T
	w    *world
	all  []*Replica
	now  message.Ticks
	wall int64
	mail []parcel
	drop func(from, to int, kind message.Kind) bool
	slow func(id int, in Input) bool // it is for late
	late []func()
	done map[int]int // requests executed, by replica
}

type parcel struct {
	from, to int
	frame    *wire.Frame
}

func newGroup(t *testing.T, p *message.Params, wall int64) *group {
	w := newUnverifiedWorld(4)
	g := &group{t: t, w: w, all: make([]*Replica, 4), wall: wall, done: map[int]int{},
		drop: func(int, int, message.Kind) bool { return false }, slow: func(int, Input) bool { return false }}
	for id := range g.all {
		g.all[id] = w.replica(id, p)
	}
	return g
}

func (g *group) step(id int, in Input) {
	r := g.all[id]
	if r == nil {
		return
	}
	var e Effects
	r.Step(in, &e)
	g.apply(id, &e)
}

// apply does what a replica has asked of its host.
func (g *group) apply(id int, e *Effects) {
	r := g.all[id]
	for _, s := range append(append([]message.Send(nil), e.Eager...), e.Sends...) {
		for to := range g.all {
			if to != id && (s.To == message.ToAll || s.To == to) && g.all[to] != nil && !g.drop(id, to, message.Kind(s.Frame.Kind)) {
				g.mail = append(g.mail, parcel{id, to, s.Frame})
			}
		}
	}
	if e.Halt != 0 {
		g.t.Fatalf("replica %d halted: %v", id, e.Halt)
	}
	for _, o := range e.Execute {
		g.done[id] += len(o.Requests)
		if o.Interval {
			e.Roots = append(e.Roots, o.Seq)
		}
	}
	for _, seq := range e.Roots {
		g.work(id, Rooted{message.Checkpoint{Seq: seq, Root: wire.Digest{5}}})
	}
	if r.wal.appended > r.wal.synced {
		g.work(id, Synced{r.wal.appended})
	}
}

// work tells a replica what its disk or its trees have done, or keeps it for later.
func (g *group) work(id int, in Input) {
	if g.slow(id, in) {
		g.late = append(g.late, func() { g.step(id, in) })
		return
	}
	g.step(id, in)
}

// give hands a replica one frame as its link would.
func (g *group) give(from, to int, f *wire.Frame) {
	m, err := message.Decode(g.w.cfg, f)
	if err != nil {
		g.t.Fatal(err)
	}
	if g.all[to] != nil && g.all[to].Wants(from, m) {
		g.step(to, Received{from, message.Verified{Message: m}})
		g.step(to, Flush{})
	}
}

func (g *group) run(ticks int) {
	for range ticks {
		g.now++
		g.wall += 10
		for id := range g.all {
			g.step(id, Clock{g.now, g.wall})
			g.step(id, Flush{})
		}
		for n := 0; len(g.mail) > 0 && n < 100_000; n++ {
			p := g.mail[0]
			g.mail = g.mail[1:]
			g.give(p.from, p.to, p.frame)
		}
	}
}

func (g *group) ask(number uint64) {
	var s message.SessionID
	binary.BigEndian.PutUint64(s[:], 1)
	q := message.NewRequest(g.w.cfg, g.w.client, message.Request{Keyspace: []byte("k"), Session: s, Number: number}, [][]byte{[]byte("x")})
	for id := range g.all {
		g.step(id, Received{FromClient, message.Verified{Message: message.New(q.Frame(), q)}})
		g.step(id, Flush{})
	}
}

// fable is a NewView of a view of replica by that names what does not exist
// and one digest that is wanted.
func (w *world) fable(view message.View, by int, d wire.Digest) *wire.Frame {
	refs := []message.ChangeRef{{Author: 0, Digest: d}, {Author: 1, Digest: wire.Digest{1}}, {Author: 2, Digest: wire.Digest{2}}}
	return w.signed(message.KindNewView, by, message.EncodeNewView(view, refs, nil))
}

// A NewView that names a wanted batch as a view-change neither makes the
// replica forget whom it has asked nor whom it may ask.
func TestFetchIsNotStarved(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	now := message.Ticks(1)
	r.Step(Clock{now, 1}, &e)
	bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: 1}))
	v := message.Vote{Seq: 1, Digest: bf.Digest()}
	// Primary 0 told 1 only the batch's digest; the others executed it.
	r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(v)))}, &e)
	for _, id := range []int{0, 2, 3} {
		r.Step(Received{id, w.msg(t, w.plain(message.KindCommit, id, message.Encode(v)))}, &e)
	}
	view := message.View(4 << 20)
	for r.exec.ordered == 0 {
		if now++; now > 1000 {
			t.Fatalf("I9: 10 s of false NewViews, and nobody but their author was asked for the batch; accused %v", e.Accused)
		}
		e.Reset()
		r.Step(Clock{now, 1}, &e)
		for _, s := range e.Eager {
			if message.Kind(s.Frame.Kind) == message.KindFetch && s.To >= 2 {
				r.Step(Received{s.To, w.msg(t, bf)}, &e)
				r.Step(Flush{}, &e)
			}
		}
		if now%3 == 0 {
			view -= 4
			r.Step(Received{0, w.msg(t, w.fable(view, 0, v.Digest))}, &e)
		}
	}
}

// One faulty primary that keeps content from one replica, and then all from
// all, stops the group for no longer than a view change takes.
func TestOneCannotStopAll(t *testing.T) {
	p := newWorld(4).cfg.Params
	p.Interval, p.Log, p.Window = 4, 8, 4
	g := newGroup(t, &p, 1000)
	g.drop = func(from, to int, kind message.Kind) bool { return from == 0 && to == 1 && kind == message.KindBatch }
	view := message.View(4 << 20)
	lie := func() {
		if x := g.all[2].store.Executed(g.all[1].exec.ordered + 1); x != nil {
			view -= 4
			g.give(0, 1, g.w.fable(view, 0, x.Digest))
		}
	}
	const first, all = 200, 240
	for n := range all {
		if n == first {
			g.all[0] = nil // from here on it sends but fables
		}
		g.ask(uint64(n + 1))
		for range 2 {
			g.run(3)
			lie()
		}
	}
	for range 400 {
		g.run(3)
		lie()
	}
	for _, id := range []int{1, 2, 3} {
		if g.done[id] < all {
			t.Fatalf("of %d requests executed: %v", all, g.done)
		}
	}
}

// What is fetched for NewViews that are never accepted is forgotten.
func TestFetchedChangesAreForgotten(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	for i := range 1000 {
		e.Reset()
		r.Step(Clock{message.Ticks(i + 2), 1}, &e)
		view := message.View(4*5000 + 3 - 4*i)
		vc := w.signed(message.KindViewChange, 3, message.Encode(&message.ViewChange{View: view}))
		refs := []message.ChangeRef{{Author: 0, Digest: wire.Digest{1}}, {Author: 2, Digest: wire.Digest{2}}, {Author: 3, Digest: vc.Digest()}}
		for _, f := range []*wire.Frame{w.signed(message.KindNewView, 3, message.EncodeNewView(view, refs, nil)), vc} {
			if m := w.msg(t, f); r.Wants(3, m.Message) {
				r.Step(Received{3, m}, &e)
			}
		}
	}
	if n := len(r.views.basis) + len(r.views.fetched); n > 2*int(r.n) || r.store.Usage().Asked > 8 {
		t.Fatalf("%d view-changes and %d wants are left of 1000 NewViews", n, r.store.Usage().Asked)
	}
}

// A batch is known to be too large before all of it is here.
func TestOversizedBatchIsRefusedEarly(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	r.Step(Clock{1, 1}, &e)
	b := &message.Batch{Time: 1}
	var bodies []*message.Request
	for i := range 64 {
		q := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{1}, Number: uint64(i + 1)}, [][]byte{make([]byte, 1<<20)})
		bodies = append(bodies, q)
		b.Requests = append(b.Requests, q.Frame().Digest())
	}
	bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(b))
	r.Step(Received{0, w.msg(t, bf)}, &e)
	r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{Seq: 1, Digest: bf.Digest()})))}, &e)
	for i, q := range bodies {
		r.Step(Received{0, message.Verified{Message: message.New(q.Frame(), q)}}, &e)
		r.Step(Flush{}, &e)
		if r.view == 1 {
			if i > 2 || len(e.Accused) != 1 || e.Accused[0].Charge != message.ChargeBatch {
				t.Fatalf("left after %d bodies, accused %v", i+1, e.Accused)
			}
			return
		}
	}
	t.Fatal("I7: a batch of 64 MiB was taken")
}

// upTo is a judge for whom numbers up to it have executed.
type upTo uint64

func (j *upTo) Due() int64 { return 0 }

func (j *upTo) Full() bool { return false }

func (j *upTo) Judge(q *message.Request, _ int64) Admission {
	if q.Number <= uint64(*j) {
		return Executed
	}
	return Admissible
}

// Bodies of requests that leave the pending ones without executing go too.
func TestBodiesLeaveWithTheirRequests(t *testing.T) {
	testenv.FullTier(t)
	w := newWorld(4)
	var over upTo
	r := newReplica(Options{Config: w.cfg, Self: 2, Signer: w.signers[2], Judge: &over, Counter: 1})
	r.catchUp.joining = false
	var e Effects
	r.Step(Clock{1, 1}, &e)
	number := uint64(0)
	for i := range 20 {
		for range 7 {
			number++
			q := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{1}, Number: number}, [][]byte{make([]byte, 1<<20)})
			r.Step(Received{FromClient, message.Verified{Message: message.New(q.Frame(), q)}}, &e)
		}
		over = upTo(number) // a request that acknowledges them all executed
		r.Step(Clock{message.Ticks(i + 2), 1}, &e)
		r.Step(Flush{}, &e)
		e.Reset()
	}
	held := r.store.Usage().RequestBytes
	if held > 3*w.cfg.Params.ClientSize {
		t.Fatalf("%d MiB of bodies of one client are held, and nothing is pending", held>>20)
	}
}

// Rounds that each take more than half the time-out do not keep a primary.
func TestSlowRoundsDeposeASilentPrimary(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	now := message.Ticks(1)
	r.Step(Clock{now, 1}, &e)
	q := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Number: 1, Session: message.SessionID{1}}, [][]byte{[]byte("x")})
	r.Step(Received{FromClient, w.msg(t, q.Frame())}, &e)
	for i := range 10 {
		now += r.monitor.timeout/2 + 1
		r.Step(Clock{now, 1}, &e)
		if r.view != 0 {
			if i < 2 {
				t.Fatalf("left after %d pauses, which are nobody's fault", i+1)
			}
			return
		}
	}
	t.Fatalf("I9: a request is pending for %d ticks, the primary is silent, and the view is not left", now)
}

// Clocks that are all set back delay nothing; agreed time stands still.
func TestClocksSetBack(t *testing.T) {
	g := newGroup(t, nil, 10_000_000)
	g.run(1)
	g.ask(1)
	g.run(50)
	agreed := g.all[2].exec.agreed
	g.wall -= 3_600_000
	g.run(1)
	g.ask(2)
	g.run(50)
	if g.done[2] != 2 || g.all[2].exec.agreed != agreed || g.all[2].view != 0 {
		t.Fatalf("I9: executed %v, agreed time %d, was %d, view %d", g.done, g.all[2].exec.agreed, agreed, g.all[2].view)
	}
}

// A replica that votes on nothing because of its clock says so.
func TestWrongClockIsTold(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	wall := int64(8_000) // all others stand at 10,000
	r.Step(Clock{1, wall}, &e)
	offer := func(seq message.Seq) {
		bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: 10_000 + int64(seq)}))
		v := message.Vote{Seq: seq, Digest: bf.Digest()}
		r.Step(Received{0, w.msg(t, bf)}, &e)
		r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(v)))}, &e)
		for _, id := range []int{0, 2, 3} {
			r.Step(Received{id, w.msg(t, w.plain(message.KindCommit, id, message.Encode(v)))}, &e)
		}
	}
	offer(1)
	told := 0
	for _, ev := range e.Events {
		if ev.Reason == message.ReasonTime {
			told++
		}
	}
	if r.exec.ordered != 1 || told != 1 || r.Report(1).State == "" {
		t.Fatalf("executed %d, told %d times, report %+v", r.exec.ordered, told, r.Report(1))
	}
	r.Step(Clock{2 + w.cfg.Params.Quiet, wall}, &e) // nothing more comes: it may have been late for that slot only
	if state := r.Report(1).State; state != "" {
		t.Fatalf("after the last slot %q", state)
	}
	r.Step(Clock{3 + w.cfg.Params.Quiet, 10_000}, &e) // the clock is set right
	offer(2)
	if state := r.Report(1).State; state != "" {
		t.Fatalf("still %q", state)
	}
}

// An echo of an own pre-prepare of a NewView, above D + W because the disk is
// slow and below h because the others are not, is no amnesia.
func TestEchoIsNoAmnesia(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil) // primary of view 1, cut off since slot 0
	var e Effects
	r.Step(Clock{1, 1}, &e)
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
	echo := message.NewViewOf(r.views.newView).Proposals[39].Frame
	for seq := message.Seq(1); seq <= 40; seq++ {
		for _, id := range []int{0, 2, 3} {
			r.Step(Received{id, w.msg(t, w.plain(message.KindCommit, id, message.Encode(message.Vote{View: 1, Seq: seq, Digest: bf.Digest()})))}, &e)
		}
	}
	for _, id := range []int{0, 2, 3} {
		r.Step(Received{id, w.msg(t, w.signed(message.KindCheckpoint, id, message.Encode(w.stable(40).Checkpoint)))}, &e)
	}
	if r.exec.ordered != 40 || r.log.low != 40 {
		t.Fatal("setup", r.exec.ordered, r.log.low)
	}
	r.Step(Received{3, w.msg(t, echo)}, &e)
	if r.halted {
		t.Fatalf("halted: %v", e.Halt)
	}
}

// A view-change whose batch is still missing is waited for across a sweep,
// which forgets all wants but those that matter.
func TestSweepKeepsWantsOfAViewChange(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil) // primary of view 1
	var e Effects
	r.Step(Clock{1, 1}, &e)
	bf := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: 1}))
	cert := w.prepared(message.Vote{View: 0, Seq: 1, Digest: bf.Digest()})
	for _, id := range []int{2, 3} {
		r.Step(Received{id, w.msg(t, w.signed(message.KindViewChange, id, message.Encode(&message.ViewChange{View: 1, Prepared: []message.Prepared{cert}})))}, &e)
	}
	r.Step(Synced{r.wal.appended}, &e)
	r.eff = &e
	r.sweep() // as when a checkpoint becomes stable meanwhile
	e.Reset()
	for now := message.Ticks(2); now < 20 && r.views.newView == nil; now++ {
		r.Step(Clock{now, 1}, &e)
		for _, s := range e.Eager {
			if message.Kind(s.Frame.Kind) == message.KindFetch && s.To != r.self {
				r.Step(Received{s.To, w.msg(t, bf)}, &e)
				r.Step(Flush{}, &e)
				r.Step(Synced{r.wal.appended}, &e)
			}
		}
	}
	if r.views.newView == nil {
		t.Fatalf("I9: the batch that both view-changes name is not asked for any more; wants %d", r.store.Usage().Wants)
	}
}
