package host

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// counted is an outbox that adds up what leaves.
type counted struct {
	*member
	bytes int
}

func (c *counted) ToReplica(_ int, f *wire.Frame) { c.bytes += len(f.Raw()) }

// Who asks for parts of a state without end gets answers at a rate that leaves
// room for others; few of its questions wait, the rest are forgotten [I7].
func TestFetchStormIsBounded(t *testing.T) {
	m := newMember(t)
	out := &counted{member: m}
	m.host.outbox = out
	const asked, ticks = 40_000, 3
	for tick := range message.Ticks(ticks) {
		m.host.Begin(2+tick, 1000)
		for i := range uint64(asked) {
			m.give(2, (&message.StateFetch{ID: i, Seq: 1, Part: message.StateHead}).Frame(m.cfg, 2))
			if n := len(m.host.serving.queue); n > servePerPeer {
				t.Fatalf("%d questions of one replica wait", n)
			}
		}
		m.host.End()
	}
	refused := 0
	for _, e := range m.events {
		if e.Reason == message.ReasonRate {
			refused++
		}
	}
	if most := serveBurst + (ticks+1)*serveRate; out.bytes > most || refused == 0 {
		t.Fatalf("%d bytes of answers, at most %d are allowed; %d questions refused", out.bytes, most, refused)
	}
}

// Roots and saves share the background worker with fetches, and wait behind at most one of them.
func TestFetchesAreReadOneAtATime(t *testing.T) {
	l, first := pinned(t)
	h := l.host
	var jobs []func()
	h.state.jobs.start = func(work func()) { jobs = append(jobs, work) }
	for range servePerPeer {
		h.serving.queueFetch(fetch{in: l.cfg, StateFetch: &message.StateFetch{Seq: first, Part: message.StateHead}})
	}
	for done := range servePerPeer {
		if len(jobs) != done+1 {
			t.Fatalf("%d reads have started when %d are done", len(jobs), done)
		}
		jobs[done]()
		h.Ran()
	}
}

// TestStateIsServedAsFastAsItGrows: while clients write more than a state is served at else,
// three others together send one and a half times as much, or who fetches it would be behind
// for ever [I9].
func TestStateIsServedAsFastAsItGrows(t *testing.T) {
	const written, ticks = 2 << 20, 100
	h := newMember(t).host
	h.now, h.serving.tokens = 1000, -written/2*ticks
	for range ticks {
		h.now++
		h.state.Seq++
		h.serving.made += written
		h.serving.serve()
	}
	if h.serving.tokens < 0 {
		t.Errorf("of %d bytes written in %d ticks it may send half less %d", written*ticks, ticks, -h.serving.tokens)
	}
}

// The state that somebody fetches is kept while newer ones become stable, also
// if several that nobody asks for are old by then.
func TestStateThatIsFetchedIsKept(t *testing.T) {
	l := newLone(t)
	h := l.host
	h.now, h.state.checkpoints.stable, h.state.checkpoints.points = 1000, 20, nil
	for _, seq := range []uint64{4, 8, 12, 16, 20} {
		h.state.checkpoints.points = append(h.state.checkpoints.points, &checkpoint{seq: seq, root: wire.Digest{1}, version: h.state.Rows.Freeze(seq, nil)})
	}
	h.state.checkpoints.points[0].asked = h.now - 1
	h.state.checkpoints.points[0].by.Add(2)
	h.state.checkpoints.retire(h.now)
	if len(h.state.checkpoints.points) != 2 || h.state.checkpoints.points[0].seq != 4 || h.state.checkpoints.points[1].seq != 20 {
		t.Fatalf("%d states are kept, the first is that of slot %d", len(h.state.checkpoints.points), h.state.checkpoints.points[0].seq)
	}
}

// Rows are served as if each were looked for alone, with whatever gaps they are asked
// for, until one is missing or does not come after the one before: a question goes once
// through what is there, and through what was deleted there, or one row asked for a
// thousand times would hold up the roots for seconds [I9].
func TestRowsAreServedInOrder(t *testing.T) {
	h, random := newLone(t).host, rand.New(rand.NewPCG(1, 2))
	key := func(i int) []byte { return []byte{engine.SpaceRows, byte(i >> 8), byte(i)} }
	for i := range 600 {
		if i%3 > 0 {
			h.state.Rows.Write(engine.Set, key(i), key(i))
		}
	}
	h.state.Rows.Write(engine.Set, key(300), nil)
	h.state.Seq++
	h.state.saveExecuted()
	h.state.Rows.Write(engine.Delete, key(300), nil)
	for i := 1; i < 600; i += 12 { // these come from the write buffer
		h.state.Rows.Write(engine.Set, key(i), key(i))
	}
	c := &checkpoint{version: h.state.Rows.Freeze(2, nil)}
	for range 2000 {
		var wanted []message.StateItem
		var want, got int
		at, last, missing := random.IntN(600), -1, false
		for range 1 + random.IntN(20) {
			wanted = append(wanted, message.StateItem{Key: key(at)})
			if missing = missing || at%3 == 0 || at <= last; !missing {
				want++
			}
			last = at
			if at += 1 + random.IntN(3); random.IntN(8) == 0 {
				at = random.IntN(600)
			}
			at = min(at, 599)
		}
		values, _ := c.items(&message.StateFetch{Part: message.StateRows, Items: wanted})
		for _, value := range values {
			if !slices.Equal(value, wanted[got].Key) {
				t.Fatalf("row %x instead of %x", value, wanted[got].Key)
			}
			got++
		}
		if got != want {
			t.Fatalf("%d of %d rows", got, want)
		}
	}
}

func TestReplicaThatWasSentLeastIsServedNext(t *testing.T) {
	for least := range 3 {
		s := &serving{queue: []fetch{{from: 0}, {from: 1}, {from: 2}}}
		copy(s.sent[:], []int{100, 100, 100})
		s.sent[least] = 1
		if at := s.next(func(fetch) bool { return true }); at != least {
			t.Errorf("I9: replica %d was sent least, and replica %d is served", least, at)
		}
	}
}

func TestStateIsServedSlowlyWhileSlotsExecute(t *testing.T) {
	h := newMember(t).host
	h.now = 1000
	h.serving.refill()
	h.state.Seq++
	for tick := range serveAfter + 1 {
		want := serveRate / serveShare
		if tick == serveAfter {
			want = serveRate
		}
		h.now, h.serving.tokens = h.now+1, 0
		if h.serving.refill(); h.serving.tokens != want {
			t.Fatalf("%d ticks after a slot, %d bytes may leave; want %d", tick, h.serving.tokens, want)
		}
	}
}
