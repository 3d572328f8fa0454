package session

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// The work of a replica, in units of one question.
const capacity, requestWork = 2, 6 // in each tick; for a request that it has not seen

// busyGroup is four replicas that work off their queues at a bounded rate, and the sessions of
// one client. A request executes once three replicas have worked on it.
type busyGroup struct {
	t        *testing.T
	sessions []*driven
	now      message.Ticks
	queues   [4][]job
	credit   [4]int
	seen     map[[2]uint64][]int // by session and number: the replicas that have worked on it

	stalled func(id int) bool               // it does no work
	drops   func(id int, request bool) bool // it ignores the message

	began   []message.Ticks // by token, less one
	took    []message.Ticks // likewise; 0: not done
	frames  int
	ordered int
}

type job struct {
	c *driven
	m *message.Message
}

func newBusyGroup(t *testing.T, sessions int, backoff bool) *busyGroup {
	g := &busyGroup{t: t, seen: map[[2]uint64][]int{}, stalled: func(int) bool { return false }, drops: func(int, bool) bool { return false }}
	w, shared := newWorld(4), &Timing{}
	for i := range sessions {
		c := &driven{Client: NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{8: byte(i)})}
		if c.ShareTiming(shared); !backoff {
			c.DisableBackoff()
		}
		g.sessions = append(g.sessions, c)
	}
	return g
}

// run starts a read in each tick until some time, in one session after the other.
func (g *busyGroup) run(readUntil, until message.Ticks) {
	for g.now < until {
		g.now++
		for i, c := range g.sessions {
			if c.Clock(g.now, &c.out); g.now <= readUntil && i == int(g.now)%len(g.sessions) {
				g.began, g.took = append(g.began, g.now), append(g.took, 0)
				c.Ask(Read{Token: uint64(len(g.began)), Op: []byte("get"), Deadline: g.now + 6000})
			}
			c.Flush(&c.out)
			g.collect(c)
		}
		for id := range g.queues {
			if g.stalled(id) {
				continue
			}
			for g.credit[id] = min(g.credit[id], 0) + capacity; g.credit[id] > 0 && len(g.queues[id]) > 0; g.queues[id] = g.queues[id][1:] {
				g.credit[id] -= g.serve(id, g.queues[id][0])
			}
		}
	}
}

func (g *busyGroup) collect(c *driven) {
	for _, s := range c.out.Sends {
		m, err := message.Decode(c.cfg, s.Frame)
		if err != nil {
			g.t.Fatal(err)
		}
		g.frames++
		for id := range g.queues {
			if (s.To == message.ToAll || s.To == id) && !g.drops(id, m.Kind() == message.KindRequest) {
				g.queues[id] = append(g.queues[id], job{c, m})
			}
		}
	}
	for _, d := range c.out.Done {
		if d.Outcome != OutcomeDone {
			g.t.Fatalf("a read fails at tick %d: %+v", g.now, d)
		}
		if g.took[d.Token-1] = g.now - g.began[d.Token-1]; !d.Read {
			g.ordered++
		}
	}
	c.out.Reset()
}

// serve answers a message, and returns the work that it took.
func (g *busyGroup) serve(id int, j job) int {
	if q, ok := j.m.Read(); ok {
		a := rows(q.Nonce, 1, 1, "value")
		a.Items = slices.Repeat(a.Items, len(q.Ops))
		j.c.ReceiveRead(id, a, &j.c.out)
		return 1
	}
	q, _ := j.m.Request()
	key := [2]uint64{j.c.nonces(), q.Number}
	if slices.Contains(g.seen[key], id) {
		return 1
	}
	if g.seen[key] = append(g.seen[key], id); len(g.seen[key]) == 3 {
		var results wire.Writer
		q.Each(func([]byte) { message.EncodeResults(&results, []byte("value")) })
		for _, from := range g.seen[key] {
			j.c.Receive(from, &message.Reply{Session: q.Session, Number: q.Number, Seq: 1, Digest: message.ResultDigest(results.B), Full: true, Result: results.B}, &j.c.out)
		}
	}
	return requestWork
}

// slowest returns the longest latency of the reads from an index on, counting those not done.
func (g *busyGroup) slowest(from int) (longest message.Ticks) {
	for i := from; i < len(g.took); i++ {
		if longest = max(longest, g.took[i]); g.took[i] == 0 {
			longest = max(longest, g.now-g.began[i])
		}
	}
	return longest
}

// Reads use half of the replicas' capacity, and some or all replicas stall for 3 s.
func TestLoadReturnsToNormalAfterAStall(t *testing.T) {
	const end = 1200
	run := func(sessions, stalling int, backoff bool) *busyGroup {
		g := newBusyGroup(t, sessions, backoff)
		g.stalled = func(id int) bool { return id < stalling && g.now >= 100 && g.now < 400 }
		g.run(end, end)
		return g
	}
	for _, sessions := range []int{1, 30, 200} {
		for _, stalling := range []int{2, 4} {
			g := run(sessions, stalling, true)
			report := fmt.Sprintf("%d sessions, %d replicas stall: %d frames for %d reads, %d ordered, and the last take up to %d ticks",
				sessions, stalling, g.frames, end, g.ordered, g.slowest(end-200))
			if t.Log(report); g.slowest(end-200) > 2 || g.ordered > 5 || g.frames > end+end/20 {
				t.Error(report)
			}
		}
	}
	if g := run(30, 4, false); slices.Max(g.took[end-200:]) > 0 {
		t.Error("the stall is too mild: without back-off some of the last reads are answered")
	}
}

func TestBackoffDoesNotDelayReadsAfterAFault(t *testing.T) {
	for name, fault := range map[string]func(g *busyGroup){
		"a lagging replica and a silent liar": func(g *busyGroup) {
			g.drops = func(id int, request bool) bool { return id < 2 && !request }
		},
		"a restart": func(g *busyGroup) {
			g.drops = func(int, bool) bool { return g.now < 30 }
		},
		"a long outage": func(g *busyGroup) {
			g.drops = func(int, bool) bool { return g.now < 700 }
		},
		"a dead primary that only a request deposes": func(g *busyGroup) {
			var viewChange message.Ticks
			g.drops = func(id int, request bool) bool {
				if request && viewChange == 0 {
					viewChange = g.now + 100
				}
				return id == 0
			}
			g.stalled = func(id int) bool { return id < 3 && (viewChange == 0 || g.now < viewChange) }
		},
	} {
		for _, x := range [][2]int{{1, 1}, {1, 8}, {4, 8}} { // sessions and reads
			var took [2]message.Ticks
			for i, backoff := range []bool{false, true} {
				g := newBusyGroup(t, x[0], backoff)
				fault(g)
				g.run(message.Ticks(x[1]), 1500)
				took[i] = g.slowest(0)
			}
			if t.Log(name, x, took); took[0] > 1000 || took[1] > took[0]+took[0]/4+ClientDefaults().Retry {
				t.Errorf("%s, %d sessions, %d reads: they take %d ticks, and %d with fixed timers", name, x[0], x[1], took[1], took[0])
			}
		}
	}
}

func TestSessionUsesTheLatencyThatOthersMeasured(t *testing.T) {
	for slow, repeats := range map[int]bool{1: true, 2: false} { // one slow replica may be lying
		g := newBusyGroup(t, 2, true)
		g.stalled = func(id int) bool { return id < slow && g.now < 30 }
		g.run(1, 35)
		c := g.sessions[0]
		c.Ask(Read{Token: 1, Op: []byte("get"), Deadline: 6000})
		if sent := len(c.wait(50)); sent > 1 != repeats {
			t.Errorf("%d replicas took 0.3 s, and the first read of another session takes %d frames in 0.5 s", slow, sent)
		}
	}
}

func TestHighLatencyLeavesTimeToOrderARead(t *testing.T) {
	c := newDriven()
	for id := range c.timing.replicas {
		c.timing.replicas[id].peak = maxLatency
	}
	c.Ask(Read{Token: 1, Op: []byte("get"), Deadline: 200})
	if c.wait(150); c.InFlight() != 1 {
		t.Error("an unanswered read is not ordered before its deadline")
	}
}

func TestLatencyIsForgotten(t *testing.T) {
	g := newBusyGroup(t, 1, true)
	g.stalled = func(int) bool { return g.now < 30 }
	g.run(1, 35)
	c := g.sessions[0]
	measured := c.latency()
	if c.wait(peakTicks + 2*measured + forgetTicks); measured == 0 || c.latency() != 0 {
		t.Errorf("the latency is %d ticks after a stall, and %d much later", measured, c.latency())
	}
}

func TestChangeOfMembersDoesNotOrderARead(t *testing.T) {
	c := newDriven()
	c.Ask(Read{Token: 1, Op: []byte("get"), Deadline: 6000})
	c.wait(1)
	c.Follow(c.cfg)
	if sent := c.wait(2); len(sent) == 0 || c.InFlight() != 0 {
		t.Errorf("the new members get %d frames, and %d requests are in flight", len(sent), c.InFlight())
	}
}
