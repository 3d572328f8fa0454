package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A replica whose disk, or whose trees, do not answer goes on for L slots and
// then waits, whatever the others do; then it goes on [I7].
func TestSlowReplicaWaits(t *testing.T) {
	for _, slow := range []string{"disk", "trees"} {
		p := newWorld(4).cfg.Params
		p.Interval, p.Log, p.Window = 4, 8, 4
		g := newGroup(t, &p, 1000)
		g.slow = func(id int, in Input) bool {
			_, root := in.(Rooted)
			return id == 3 && root == (slow == "trees")
		}
		const all = 100
		for n := range all {
			g.ask(uint64(n + 1))
			g.run(3)
		}
		r := g.all[3]
		if g.done[0] < all || r.exec.ordered > 2*p.Log {
			t.Fatalf("I7: slow %s: of %d requests the others executed %d; the slow one is at slot %d", slow, all, g.done[0], r.exec.ordered)
		}
		r.Held(func(what string, have, limit int) {
			if have > limit {
				t.Errorf("I7: slow %s: %s: %d, where %d are allowed", slow, what, have, limit)
			}
		})
		g.slow = func(int, Input) bool { return false }
		for _, in := range g.late {
			in()
		}
		g.run(300)
		if g.done[3] < all {
			t.Fatalf("I9: slow %s: the replica has executed %d of %d requests", slow, g.done[3], all)
		}
	}
}

// A primary whose disk is slow fills its batches before its window is at an end, so
// that the group goes on meanwhile [I9].
func TestSlowDiskMakesFullerBatches(t *testing.T) {
	p := newWorld(4).cfg.Params
	p.Window = 8
	g := newGroup(t, &p, 1000)
	g.slow = func(id int, in Input) bool {
		_, sync := in.(Synced)
		return id == 0 && sync
	}
	g.run(3)
	const all = 20
	for n := range all {
		g.ask(uint64(n + 1))
		if n%10 == 9 {
			g.run(1)
		}
	}
	if g.done[1] < all {
		t.Fatalf("%d of %d requests are executed in a window of %d slots", g.done[1], all, p.Window)
	}
}

// A sync that begins with a new view and does not end leaves as much behind as
// anything can: votes and certificates of all that the view fixed, and of what
// the window takes in behind it [I7].
func TestSlowDiskInANewView(t *testing.T) {
	p := newWorld(4).cfg.Params
	p.Interval, p.Log, p.Window = 4, 8, 4
	g := newGroup(t, &p, 1000)
	slow := g.all[3]
	g.slow = func(id int, in Input) bool {
		_, sync := in.(Synced)
		return id == 3 && sync && slow.view > 0 && slow.active && slow.wal.synced >= slow.wal.votable
	}
	g.drop = func(_, _ int, kind message.Kind) bool { return kind == message.KindCheckpoint }
	number := uint64(0)
	ask := func() {
		number++
		g.ask(number)
		g.run(3)
	}
	g.run(3)
	for range p.Log {
		ask()
	}
	g.step(0, DiskStall{}) // the primary abdicates
	g.run(3)
	watch := func(what string, have, limit int) {
		if have > limit {
			t.Errorf("I7: %s: %d, where %d are allowed", what, have, limit)
		}
	}
	g.drop = func(int, int, message.Kind) bool { return false }
	for range 60 {
		ask()
		slow.Held(watch)
	}
	if slow.view != 1 || slow.exec.ordered != 2*p.Log {
		t.Errorf("the slow replica is at slot %d of view %d", slow.exec.ordered, slow.view)
	}
}

// Two replicas are late by as much, one is silent, and the last keeps the slots that they
// lack no more: then nothing but its state helps [I9].
func TestTwoLateReplicasFetchTheState(t *testing.T) {
	w := newWorld(4)
	r := w.replica(3, nil)
	var e Effects
	r.Step(Clock{1, 1000}, &e)
	for from, f := range w.stable(256).Frames() {
		r.Step(Received{from, w.msg(t, f)}, &e)
	}
	for now := range message.Ticks(30) {
		r.Step(Clock{2 + now, 1000}, &e)
		r.Step(Received{0, w.msg(t, w.plain(message.KindStatus, 0, message.Encode(&message.Status{Stable: 256, Executed: 256, Base: 256})))}, &e)
		r.Step(Received{2, w.msg(t, w.plain(message.KindStatus, 2, message.Encode(&message.Status{Stable: 256})))}, &e)
	}
	if !r.catchUp.behind || e.Transfer == nil {
		t.Fatalf("I9: behind %v: no state is fetched", r.catchUp.behind)
	}
}

// farBehind is the slots that the replica of catchUp lacks.
const farBehind = 4096

// laggard has replica 3 begin where the others are farBehind slots on, and told each tick what
// they say, until it has executed all, fetches the state, or the ticks are over.
func laggard(t *testing.T, ticks message.Ticks, tell func(now message.Ticks, r *Replica, say func(from int, base message.Seq, claims int))) *Replica {
	w := newWorld(4)
	r := w.replica(3, nil)
	var e Effects
	r.Step(Clock{1, 1000}, &e)
	for from, f := range w.stable(farBehind).Frames() {
		r.Step(Received{from, w.msg(t, f)}, &e)
	}
	for now := message.Ticks(2); now < ticks && !r.catchUp.behind && r.exec.ordered < farBehind; now++ {
		e.Reset()
		r.Step(Clock{now, 1000}, &e)
		tell(now, r, func(from int, base message.Seq, claims int) {
			s := &message.Status{Stable: farBehind, Executed: farBehind, Base: base, Claims: make([]wire.Digest, claims)}
			r.Step(Received{from, w.msg(t, w.plain(message.KindStatus, from, message.Encode(s)))}, &e)
		})
		for _, o := range e.Execute {
			if o.Interval {
				r.Step(Rooted{message.Checkpoint{Seq: o.Seq, Root: wire.Digest{5}}}, &e)
			}
		}
		r.Step(Synced{r.wal.appended}, &e)
	}
	return r
}

// 1 keeps the slots that 3 lacks, 2 does not. The liar repeats what 1 says, of one slot at
// a time, always just before 3 would give up waiting for f+1 equal claims: so 3 neither
// replays quickly nor fetches the state, and its checkpoints are missing meanwhile [I9].
func TestLiarDolesOutClaims(t *testing.T) {
	lied := message.Ticks(0)
	r := laggard(t, 6000, func(now message.Ticks, r *Replica, say func(int, message.Seq, int)) {
		at := r.exec.ordered
		say(1, at, 64)
		say(2, farBehind, 0)
		if now >= lied+4*r.p.StatusMin-1 {
			lied = now
			say(0, at, 1)
		}
	})
	if !r.catchUp.behind && r.exec.ordered < farBehind {
		t.Errorf("I9: after a minute the replica has executed %d of %d slots, and fetches no state", r.exec.ordered, farBehind)
	}
}

// 1 and 2 keep all slots that 3 lacks, and are a quarter of a second away. That the liar keeps
// them no more is no reason to fetch the state instead [I9].
func TestLiarDoesNotEndAReplay(t *testing.T) {
	r := laggard(t, 3000, func(now message.Ticks, r *Replica, say func(int, message.Seq, int)) {
		say(0, farBehind, 0)
		if at := r.exec.ordered; now%25 == 0 {
			say(1, at, 64)
			say(2, at, 64)
		}
	})
	if r.catchUp.behind || r.exec.ordered < farBehind {
		t.Errorf("I9: %d of %d slots replayed, state fetched: %v", r.exec.ordered, farBehind, r.catchUp.behind)
	}
}

// A replica was late and caught up. A while later it lacks five slots, which the correct
// others keep; the liar says first that it keeps them no more. The second answer of the
// others is a moment away: no state is fetched for so little.
func TestOldDoubtEndsNoReplay(t *testing.T) {
	w := newWorld(4)
	r := w.replica(3, nil)
	var e Effects
	now := message.Ticks(1)
	r.Step(Clock{now, 1000}, &e)
	take := func(from int, f *wire.Frame) {
		r.Step(Received{from, w.msg(t, f)}, &e)
		r.Step(Synced{r.wal.appended}, &e)
	}
	say := func(from int, at, base message.Seq) {
		s := &message.Status{Stable: at, Executed: at, Base: base, Claims: make([]wire.Digest, at-base)}
		take(from, w.plain(message.KindStatus, from, message.Encode(s)))
	}
	for _, seq := range []message.Seq{20, 25} {
		for from, f := range w.stable(seq).Frames() {
			take(from, f)
		}
		say(0, seq, seq)
		say(1, seq, 0)
		if r.catchUp.behind {
			t.Errorf("I9: a state is fetched for the slots from %d to %d, before replica 2 could answer", r.exec.ordered+1, seq)
		}
		say(2, seq, 0)
		for range 6000 {
			now++
			r.Step(Clock{now, 1000}, &e)
		}
	}
	if r.exec.ordered != 25 {
		t.Errorf("I9: %d of 25 slots replayed", r.exec.ordered)
	}
}

// Two others have signed a checkpoint of a slot that this replica lacks, the liar told them
// alone of its own: there is proof that something is missing, and it must ask for it.
func TestCheckpointsShowWhatIsMissing(t *testing.T) {
	w := newWorld(4)
	r := w.replica(3, nil)
	var e Effects
	r.Step(Clock{1, 1000}, &e)
	for from := 1; from < 3; from++ {
		r.Step(Received{from, w.msg(t, w.signed(message.KindCheckpoint, from, message.Encode(w.stable(2).Checkpoint)))}, &e)
	}
	e.Reset()
	for now := message.Ticks(2); now < 1000; now++ {
		r.Step(Clock{now, 1000}, &e)
	}
	if len(e.Eager) == 0 {
		t.Errorf("I9: f+1 have signed the state after slot 2, this replica stands at %d and asks nobody; wake %v", r.exec.ordered, e.Wake)
	}
}
