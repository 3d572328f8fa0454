package transport

import (
	"testing"
	"testing/synctest"

	"github.com/tagma-db/tagma/internal/base/admission"
)

func (in *Inbox) feedFor(key byte) *feed {
	f := &feed{inbox: in}
	f.begin(Key{key})
	return f
}

// T4: every source gets its turn, whatever the others have waiting, and turns
// go on from one Drain to the next.
func TestDrainTakesTurns(t *testing.T) {
	in := NewInbox(0)
	for key, n := range []int{5, 1, 3} {
		f := in.feedFor(byte(key))
		for i := range n {
			f.put(Received{Frame: []byte{byte(key), byte(i)}})
		}
	}
	var got []Received
	for _, max := range []int{0, 2, 1, 4, 100} {
		before := len(got)
		got = in.Drain(got, max)
		if len(got)-before > max {
			t.Fatalf("Drain took %d, allowed were %d", len(got)-before, max)
		}
	}
	want := [][2]byte{{0, 0}, {1, 0}, {2, 0}, {0, 1}, {2, 1}, {0, 2}, {2, 2}, {0, 3}, {0, 4}}
	if len(got) != len(want) {
		t.Fatalf("%d frames, want %d", len(got), len(want))
	}
	for i, r := range got {
		if [2]byte(r.Frame) != want[i] {
			t.Fatalf("frame %d is %v, want %v", i, r.Frame, want[i])
		}
	}
}

func ready(in *Inbox) bool {
	select {
	case <-in.Ready():
		return true
	default:
		return false
	}
}

func TestReady(t *testing.T) {
	in := NewInbox(0)
	if ready(in) {
		t.Fatal("ready when new")
	}
	f := in.feedFor(1)
	f.put(Received{Frame: []byte{1}})
	f.put(Received{Frame: []byte{2}})
	if !ready(in) || ready(in) {
		t.Fatal("not ready exactly once")
	}
	if in.Drain(nil, 1); !ready(in) {
		t.Fatal("not ready with a frame left behind")
	}
	if in.Drain(nil, 1); ready(in) {
		t.Fatal("ready when empty")
	}
	if f.put(Received{Frame: []byte{3}}); !ready(in) {
		t.Fatal("not ready again")
	}
}

// T3, T4: a key that floods, on two connections, is held up at its bound, beyond
// which a connection has one frame; a quiet key is not, and neither is forgotten
// while it has a connection.
func TestFullSourceBlocksOnlyItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const frames = 10
		in := NewInbox(frames * frameCost(make([]byte, 100)))
		firstFlood := in.feedFor(1)
		for _, flood := range []*feed{firstFlood, in.feedFor(1)} {
			go func() {
				for flood.put(Received{Frame: make([]byte, 100)}) {
				}
			}()
		}
		quiet := in.feedFor(2)
		full := func() {
			t.Helper()
			synctest.Wait()
			if n := firstFlood.frames.KeyBytes() / frameCost(make([]byte, 100)); n < frames/2 || n > frames+1 {
				t.Fatalf("%d frames wait, want half of %d at least", n, frames)
			}
		}
		full()
		for range 5 {
			quiet.put(Received{Frame: []byte("q")})
			got := in.Drain(nil, 2)
			if len(got[0].Frame) == len(got[1].Frame) {
				t.Fatal("the quiet source missed its turn")
			}
			if in.sources[Key{2}] != quiet.source {
				t.Fatal("a source with a connection is forgotten")
			}
			full()
		}
		in.Close()
		if quiet.put(Received{Frame: []byte("late")}) {
			t.Fatal("a closed inbox took a frame")
		}
		if got := in.Drain(nil, 100); len(got) < frames/2 || len(got) > frames+1 {
			t.Fatalf("%d frames left, want half of %d at least", len(got), frames)
		}
	})
}

// T4: connections of one key have their turns too, preferred keys come first,
// and a connection whose frames are worth nothing comes last until they are.
func TestRanks(t *testing.T) {
	in := NewInbox(0)
	in.Prefer(func(key Key) bool { return key == Key{9} })
	flood, quiet, replica := in.feedFor(1), in.feedFor(1), in.feedFor(9)
	for range 200 {
		flood.put(Received{Frame: []byte("flood")})
	}
	quiet.put(Received{Frame: []byte("quiet")})
	replica.put(Received{Frame: []byte("replica")})
	if got := in.Drain(nil, 3); string(got[0].Frame) != "replica" || string(got[1].Frame) != "flood" || string(got[2].Frame) != "quiet" {
		t.Fatalf("drained %s, %s, %s", got[0].Frame, got[1].Frame, got[2].Frame)
	}
	for range wasteLimit + 2 { // the frame that has its turn already keeps it
		in.Judge(in.Take(Ordinary, nil, 1)[0], false)
	}
	quiet.put(Received{Frame: []byte("quiet")})
	if got := in.Take(Ordinary, nil, 10); len(got) != 1 || string(got[0].Frame) != "quiet" || in.Waiting(Ordinary) {
		t.Fatalf("%d ordinary frames wait beside the waste", len(got))
	}
	for in.Waiting(Wasteful) {
		in.Judge(in.Take(Wasteful, nil, 1)[0], true)
	}
	if !in.Waiting(Ordinary) || in.Waiting(Wasteful) {
		t.Fatal("a connection whose frames are worth something again is still the last")
	}
}

// A key that is held keeps its frames and their order, on whichever connection, and
// others have their turns.
func TestHeldKeyWaits(t *testing.T) {
	in := NewInbox(0)
	held, other := in.feedFor(1), in.feedFor(2)
	put := func(f *feed, text string) { f.put(Received{Frame: []byte(text)}) }
	take := func(want string) {
		t.Helper()
		var got []byte
		for _, r := range in.Take(Ordinary, nil, 1) {
			got = r.Frame
		}
		if string(got) != want {
			t.Fatalf("took %q, want %q", got, want)
		}
	}
	put(held, "a")
	put(held, "b")
	put(other, "c")
	in.Hold(Key{1}, true)
	in.Hold(Key{1}, true)
	take("c")
	take("")
	put(held, "d")
	if in.Waiting(Ordinary) {
		t.Fatal("a held frame waits for its turn")
	}
	in.Hold(Key{1}, false)
	in.Hold(Key{1}, false)
	take("a")
	in.Hold(Key{1}, true)
	in.Hold(Key{1}, false) // before its turn was taken from it
	take("b")
	take("d")
	take("")
}

// Who waits for long, and asks again three times each, does not waste the time; a
// preferred key that sends as much in vain does.
func TestAskingAgainIsNoWaste(t *testing.T) {
	in := NewInbox(0)
	in.Prefer(func(key Key) bool { return key == Key{9} })
	for rank, f := range map[Rank]*feed{Ordinary: in.feedFor(1), Preferred: in.feedFor(9)} {
		good := 0
		for i := range 1000 {
			if f.put(Received{Frame: []byte("once or again")}); !in.Waiting(rank) {
				break
			}
			in.Judge(in.Take(rank, nil, 1)[0], i%4 == 0)
			good++
		}
		if (good == 1000) != (rank == Ordinary) {
			t.Errorf("rank %d: wasteful after %d frames", rank, good)
		}
	}
}

// T3: a wasteful connection has few frames waiting, so that its sender waits too.
func TestWasteIsNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := NewInbox(0)
		flood := in.feedFor(1)
		for range wasteKept {
			flood.frames.Judge(false)
		}
		go func() {
			for flood.put(Received{Frame: []byte("flood")}) {
			}
		}()
		for range 3 {
			synctest.Wait()
			if n := len(in.Take(Wasteful, nil, 1000)); n != wasteLimit {
				t.Fatalf("%d frames wait, want %d", n, wasteLimit)
			}
		}
		in.Close()
	})
}

func TestEmptySourceTakesAnyFrame(t *testing.T) {
	in := NewInbox(1)
	if !in.feedFor(1).put(Received{Frame: make([]byte, MaxFrame)}) {
		t.Fatal("refused")
	}
}

func TestEndedFeedStopsAndIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := NewInbox(1)
		f := in.feedFor(1)
		f.put(Received{Frame: []byte("first")})
		blocked := make(chan bool)
		go func() { blocked <- f.put(Received{Frame: []byte("second")}) }()
		synctest.Wait()
		f.end()
		if <-blocked {
			t.Fatal("an ended feed put a frame")
		}
		f.leave()
		if got := in.Drain(nil, 10); len(got) != 1 || string(got[0].Frame) != "first" {
			t.Fatalf("drained %v", got)
		}
		if len(in.sources) != 0 {
			t.Fatal("a source without connection or frame is kept")
		}
		early := &feed{inbox: in}
		early.end()
		early.begin(Key{1})
		if early.put(Received{Frame: []byte("x")}) {
			t.Fatal("a feed that ended before it began put a frame")
		}
	})
}

// Over real links: while one client floods, another's frames come through.
func TestFloodDoesNotStarve(t *testing.T) {
	flooder, quiet, b := newParty(t, 1), newParty(t, 3), newParty(t, 2)
	b.inbox = NewInbox(1 << 20)
	server := b.serve(flooder, quiet)
	flood := flooder.dial(server, b)
	next(t, flooder.up)
	for flood.Send(make([]byte, 1000)) {
	}
	link := quiet.dial(server, b)
	next(t, quiet.up)
	for range 10 {
		link.Send([]byte("quiet"))
		taken := 0
		for heard := false; !heard; taken++ {
			heard = string(b.receive(1)[0].Frame) == "quiet"
		}
		if taken > 32<<20/1000/2 {
			t.Fatalf("heard after %d frames", taken)
		}
	}
}

// TestLargeFramesOfOneKey: what has come of large frames takes memory, and the rest may never
// come: only a few of one key are read at a time, whatever it opens, and those of others go on.
func TestLargeFramesOfOneKey(t *testing.T) {
	in, mostLarge := NewInbox(0), mostUnfinished[large]
	feeds := make([]*feed, mostLarge+1)
	for i := range feeds {
		feeds[i] = &feed{inbox: in}
		feeds[i].begin(Key{1})
	}
	other := &feed{inbox: in}
	other.begin(Key{2})
	for _, f := range append(feeds[:mostLarge:mostLarge], other) {
		if !f.gather(large) {
			t.Fatal("no room for the first")
		}
	}
	last := make(chan bool)
	go func() { last <- feeds[mostLarge].gather(large) }()
	select {
	case <-last:
		t.Fatal("there is room for one more")
	default:
	}
	feeds[0].gathered(large)
	if !<-last {
		t.Fatal("the last one has no room after the first has ended")
	}
	go func() { last <- feeds[0].gather(large) }()
	feeds[0].end()
	if <-last {
		t.Error("a connection that has ended may read on")
	}
}

const wasteLimit, wasteKept = admission.WasteLimit, admission.MaxWaste
