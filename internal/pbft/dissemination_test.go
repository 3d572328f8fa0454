package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// announcing is a group at protocol 3 that counts the request bodies which replicas send.
type announcing struct {
	*group
	bodies int
	mute   func(from, to int, kind message.Kind) bool
}

func newAnnouncing(t *testing.T) *announcing {
	g := &announcing{group: newGroup(t, nil, 1000), mute: func(int, int, message.Kind) bool { return false }}
	for _, r := range g.all {
		r.EnableAnnouncements()
	}
	g.drop = func(from, to int, kind message.Kind) bool {
		if kind == message.KindRequest {
			g.bodies++
		}
		return g.mute(from, to, kind)
	}
	g.run(1)
	return g
}

const longRequest = 500_000

func (g *announcing) long() *message.Request {
	return message.NewRequest(g.w.cfg, g.w.client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{7: 2}, Number: 1}, [][]byte{make([]byte, longRequest)})
}

func (g *announcing) deliver(q *message.Request, ids ...int) {
	for _, id := range ids {
		g.step(id, Received{FromClient, message.Verified{Message: message.New(q.Frame(), q)}})
		g.step(id, Flush{})
	}
}

// receiving runs the group while some replicas get the bytes of a slow frame.
func (g *announcing) receiving(ticks int, since message.Ticks, ids ...int) {
	for range ticks {
		for _, id := range ids {
			g.step(id, Arriving{FromClient, g.w.client.Public(), g.now - since})
		}
		g.run(1)
	}
}

func (g *announcing) expect(when string, view message.View, bodies int, done ...int) {
	g.t.Helper()
	for id, r := range g.all {
		if r != nil && (r.view != view || g.done[id] != done[id] || bodies >= 0 && g.bodies != bodies) {
			g.t.Fatalf("%s: replica %d is in view %d; executed %v; replicas have sent %d bodies", when, id, r.view, g.done, g.bodies)
		}
	}
}

func TestCopiesMayArriveSecondsApart(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2, 3}, {1, 2, 3, 0}, {3, 0, 2, 1}} {
		g, since := newAnnouncing(t), message.Ticks(1)
		q := g.long()
		g.receiving(100, since, order...)
		for i, id := range order {
			g.deliver(q, id)
			g.receiving(150, since, order[i+1:]...)
		}
		g.run(500)
		g.expect("after the last copy", 0, 0, 1, 1, 1, 1)
		if slices.ContainsFunc(g.all, (*Replica).armed) {
			t.Error("the idle group is not silent")
		}
	}
}

func TestWithheldBodyDelaysNobodyElse(t *testing.T) {
	g := newAnnouncing(t)
	g.deliver(g.long(), 0)
	for number := range 20 {
		g.ask(uint64(number + 1))
		g.receiving(1, 0, 1, 2, 3) // its client trickles bytes to the backups
		g.expect("beside a withheld body", 0, 0, slices.Repeat([]int{number + 1}, 4)...)
		g.receiving(20, 0, 1, 2, 3)
	}
	g.receiving(int(flow.Longest(longRequest)), 0, 1, 2, 3)
	g.expect("once the backups have fetched it", 0, 3, 21, 21, 21, 21)
}

// On slow links the copies of a request of a few KiB also arrive far apart, even if the bytes ahead of them are another client's.
func TestMediumRequestDelaysNobodyOnSlowLinks(t *testing.T) {
	g := newAnnouncing(t)
	congested := func(ticks int) {
		for range ticks {
			for id := range g.all {
				g.step(id, Arriving{FromClient, auth.PublicKey{9}, g.now})
			}
			g.run(1)
		}
	}
	q := message.NewRequest(g.w.cfg, g.w.client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{7: 2}, Number: 1}, [][]byte{make([]byte, 8<<10)})
	congested(10)
	g.deliver(q, 0)
	g.ask(1)
	congested(1)
	g.expect("while only the primary has it", 0, 0, 1, 1, 1, 1)
	congested(30)
	g.deliver(q, 1, 2, 3)
	congested(5)
	g.expect("after the last copy", 0, 0, 2, 2, 2, 2)
}

func TestLargeRequestOfOneBackupIsOrdered(t *testing.T) {
	g := newAnnouncing(t)
	g.deliver(g.long(), 2)
	g.run(10)
	g.expect("after 100 ms", 0, 3, 1, 1, 1, 1)
}

func TestLostAnnouncementsAreRepeated(t *testing.T) {
	g := newAnnouncing(t)
	g.mute = func(_, _ int, kind message.Kind) bool { return kind == message.KindHave && g.now < 10 }
	g.deliver(g.long(), 0, 1, 2, 3)
	g.run(int(g.w.cfg.Params.ViewTimeout))
	g.expect("after one timeout", 0, 0, 1, 1, 1, 1)
}

// The primary orders other requests, and either never admits that it holds the large one, or does.
func TestPrimaryThatCensorsALargeRequestIsReplaced(t *testing.T) {
	for _, slow := range []bool{false, true} {
		for _, admits := range []bool{false, true} {
			g := newAnnouncing(t)
			q, limit := g.long(), 3*g.w.cfg.Params.ViewTimeout
			g.mute = func(_, to int, kind message.Kind) bool {
				return to == 0 && (kind == message.KindHave || kind == message.KindRequest)
			}
			g.deliver(q, 1, 2, 3)
			for id := 1; id < 4 && admits; id++ {
				have := &message.Have{Requests: []message.Holding{{Digest: q.Frame().Digest(), Size: longRequest}}}
				g.give(0, id, g.w.plain(message.KindHave, 0, message.Encode(have)))
			}
			var trickled []int
			if slow {
				if trickled = []int{1, 2, 3}; !admits {
					limit += message.Ticks(flow.Longest(longRequest))
				}
			}
			for number := uint64(1); g.all[1].view == 0; number++ {
				if g.ask(number); g.now > limit {
					t.Fatalf("slow links %t, admits %t: the primary is still there after %d ticks", slow, admits, g.now)
				}
				g.receiving(5, 0, trickled...)
			}
			if g.run(100); g.all[1].pool.find(q) != nil {
				t.Error("the new primary has not ordered the request")
			}
		}
	}
}

func TestFalseAnnouncementsCostBoundedMemoryAndEnd(t *testing.T) {
	g := newAnnouncing(t)
	for i := range 4 * maxOffers {
		have := &message.Have{Overdue: true, Requests: []message.Holding{{Digest: wire.Digest{byte(i), byte(i >> 8)}, Size: wire.MaxFrame}}}
		g.give(3, 0, g.w.plain(message.KindHave, 3, message.Encode(have)))
	}
	if held := len(g.all[0].offers.byDigest); held != maxOffers {
		t.Errorf("one peer has made %d offers", held)
	}
	g.deliver(g.long(), 1, 2)
	g.run(10)
	g.expect("beside the false announcements", 0, -1, 1, 1, 1, 1)
	if g.run(3000); g.all[0].armed() || g.all[0].offers.unheld[3] != 0 {
		t.Error("the false announcements are never forgotten")
	}
}

// Before protocol 3 a member may run a build that calls an announcement malformed.
func TestNothingIsAnnouncedUntilEnabled(t *testing.T) {
	g := &announcing{group: newGroup(t, nil, 1000)}
	g.drop = func(_, _ int, kind message.Kind) bool {
		if kind == message.KindHave {
			t.Error("a replica sent an announcement")
		}
		return false
	}
	q := g.long()
	g.deliver(q, 1)
	g.give(3, 1, g.w.plain(message.KindHave, 3, message.Encode(&message.Have{Ask: true, Requests: []message.Holding{{Digest: q.Frame().Digest(), Size: 1}}})))
	g.run(100)
	g.expect("after the relay", 0, 0, 1, 1, 1, 1)
}

// The client gives the primary one request, and the backups another of the same number.
func TestRivalOfAWaitingRequestCostsNoView(t *testing.T) {
	for _, size := range []int{0, longRequest - 1} {
		g := newAnnouncing(t)
		q := g.long()
		g.deliver(q, 0)
		g.deliver(message.NewRequest(g.w.cfg, g.w.client, *q, [][]byte{make([]byte, size)}), 1, 2, 3)
		g.run(1000)
		if g.expect("after the relay", 0, -1, 1, 1, 1, 1); g.bodies > 15 {
			t.Errorf("replicas have sent %d bodies", g.bodies)
		}
	}
}

// Each backup lacks the body of another slot, and gets a trickle of bytes.
func TestClientCannotHoldUpExecutionAtEveryBackup(t *testing.T) {
	g := newAnnouncing(t)
	g.receiving(1, 0, 1, 2, 3)
	for number, ids := range [][]int{{0, 2, 3}, {0, 1, 3}, {0, 1, 2}} {
		g.deliver(message.NewRequest(g.w.cfg, g.w.client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{7: 2}, Number: uint64(number + 1)}, [][]byte{make([]byte, longRequest)}), ids...)
		g.receiving(1, 0, 1, 2, 3)
	}
	g.receiving(int(g.w.cfg.Params.ViewTimeout)+5, 0, 1, 2, 3)
	if g.done[0] != 3 || g.done[2] != 3 || g.done[3] != 3 || g.all[2].view != 0 {
		t.Errorf("after one timeout the replicas have executed %v, in view %d", g.done, g.all[2].view)
	}
}

// The primary proposes nothing. It looks busy: bytes of a frame keep coming from it, and it
// announces one large request after another that it never hands over.
func TestPrimaryThatTricklesAndClaimsOverloadIsReplaced(t *testing.T) {
	for _, large := range []bool{false, true} {
		g := newAnnouncing(t)
		limit := 2 * g.w.cfg.Params.ViewTimeout
		g.mute = func(from, _ int, _ message.Kind) bool { return from == 0 }
		if large {
			g.deliver(g.long(), 1, 2, 3)
		} else {
			g.ask(1)
		}
		for g.done[1] == 0 {
			if g.now > limit {
				t.Fatalf("large %t: the request still waits after %d ticks, in view %d", large, g.now, g.all[1].view)
			}
			claim := &message.Have{Requests: []message.Holding{{Digest: wire.Digest{byte(g.now), byte(g.now >> 8), 1}, Size: message.MaxOperation}}}
			for id := 1; id < 4; id++ {
				g.step(id, Arriving{From: 0, Took: g.now})
				g.give(0, id, g.w.plain(message.KindHave, 0, message.Encode(claim)))
			}
			g.run(1)
		}
		if g.all[1].view != 1 {
			t.Errorf("large %t: the request was executed in view %d", large, g.all[1].view)
		}
	}
}

// The primary never admits that it holds a large request, while others trickle bytes to the backups.
func TestAccompliceEarnsThePrimaryNoTime(t *testing.T) {
	stranger := Arriving{From: FromClient, Client: auth.PublicKey{9}}
	for name, c := range map[string]struct {
		trickler Arriving
		reached  []int // by the client
		lies     bool  // the primary tells replica 3 that it holds the request, and that it is the stranger's
		extra    message.Ticks
	}{
		"a client":                        {trickler: stranger, reached: []int{1, 2, 3}},
		"a replica":                       {trickler: Arriving{From: 2}, reached: []int{1, 2, 3}},
		"a client, and one copy is lost":  {stranger, []int{1, 2}, false, message.Ticks(flow.Longest(0))},
		"a client that the primary names": {stranger, []int{1, 2}, true, message.Ticks(flow.Longest(0))},
		"the primary, which is a holder":  {Arriving{From: 0}, []int{1, 2}, true, message.Ticks(flow.Longest(0))},
	} {
		g := newAnnouncing(t)
		g.mute = func(from, _ int, _ message.Kind) bool { return from == 0 }
		q, limit := g.long(), g.now+2*g.w.cfg.Params.ViewTimeout+c.extra
		if c.lies {
			claim := message.Holding{Digest: q.Frame().Digest(), Size: longRequest, Client: stranger.Client}
			g.give(0, 3, g.w.plain(message.KindHave, 0, message.Encode(&message.Have{Requests: []message.Holding{claim}})))
		}
		trickle := func() {
			for id := 1; id < 4; id++ {
				c.trickler.Took = 1000 + g.now
				g.step(id, c.trickler)
			}
			g.run(1)
		}
		trickle()
		g.deliver(q, c.reached...)
		for g.done[1] == 0 && g.now <= limit {
			trickle()
		}
		if g.done[1] == 0 {
			t.Errorf("%s: the request still waits after %d ticks", name, g.now)
		}
		if g.run(5000); len(g.all[1].offers.senders) != 0 {
			t.Errorf("%s: a silent sender is never forgotten", name)
		}
	}
}

// Replica 1 alone has the request, and its link is slow. The primary's copy comes last.
func TestFetchedCopiesMayArriveSecondsApart(t *testing.T) {
	g := newAnnouncing(t)
	q, fetches := g.long(), 0
	g.mute = func(_, _ int, kind message.Kind) bool {
		if kind == message.KindFetch {
			fetches++
		}
		return kind == message.KindRequest
	}
	g.deliver(q, 1)
	g.run(headStart + 1)
	for _, step := range []struct{ waiting, served []int }{{[]int{0, 2, 3}, []int{2, 3}}, {[]int{0}, []int{0}}} {
		for range 200 {
			for _, id := range step.waiting {
				g.step(id, Arriving{From: 1, Took: g.now})
			}
			g.run(1)
		}
		for _, id := range step.served {
			g.give(1, id, q.Frame())
		}
	}
	asked := fetches
	if g.run(10); g.all[2].view != 0 || g.done[2] != 1 || asked != 3 {
		t.Errorf("executed %v in view %d, after %d fetches", g.done, g.all[2].view, asked)
	}
}

func TestMissesWhatIsNamedOrAnnouncedUntilItArrives(t *testing.T) {
	g := newAnnouncing(t)
	g.mute = func(_, _ int, kind message.Kind) bool { return kind == message.KindRequest }
	for _, q := range []*message.Request{g.long(), message.NewRequest(g.w.cfg, g.w.client, message.Request{Keyspace: []byte("k"), Number: 1}, [][]byte{{1}})} {
		misses := func() bool { return g.all[1].Misses(q.Frame().Digest()) }
		unknown := misses()
		g.deliver(q, 0)
		g.run(1)
		lacking := misses()
		if g.deliver(q, 1); unknown || !lacking || misses() {
			t.Errorf("%d bytes: missed when unknown %t, when lacking %t, when held %t", len(q.Frame().Raw()), unknown, lacking, misses())
		}
	}
}
