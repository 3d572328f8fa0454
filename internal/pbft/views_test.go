package pbft

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// assembly is replicas of which nothing is tested but whether they meet in one
// view. The last f are spammers: they order nothing, and send views.
type assembly struct {
	t      *testing.T
	w      *world
	random *rand.Rand
	all    []*seat
	now    int
	whole  bool // from here on links and clocks are good
	onWay  map[int][]parcel
	left   int // views left since whole, by all
	asked  uint64
}

// seat is one correct replica and its clock.
type seat struct {
	*Replica
	ran    map[uint64]bool // numbers executed
	time   int             // thousandths of its ticks
	rate   int             // of them in a tick
	asleep int             // until then
	wall   int64           // off by so many milliseconds
}

// Judge implements Judge.
func (s *seat) Due() int64 { return 0 }

func (s *seat) Full() bool { return false }

func (s *seat) Judge(q *message.Request, _ int64) Admission {
	if s.ran[q.Number] {
		return Executed
	}
	return Admissible
}

func newAssembly(t *testing.T, n int, seed uint64) *assembly {
	a := &assembly{t: t, w: newUnverifiedWorld(n), random: rand.New(rand.NewPCG(seed, uint64(n))), onWay: map[int][]parcel{}}
	a.w.cfg.Params.ViewMax = 400
	a.w.cfg.Offset = uint64(a.random.IntN(n))
	for id := range n - a.w.cfg.Size().F() {
		s := &seat{ran: map[uint64]bool{}, rate: 950 + a.random.IntN(100)}
		s.Replica = newReplica(Options{Config: a.w.cfg, Self: id, Signer: a.w.signers[id], Judge: s, Counter: 1})
		s.catchUp.joining = false
		a.all = append(a.all, s)
	}
	return a
}

func (a *assembly) step(id int, in Input) {
	s := a.all[id]
	var e Effects
	s.Step(in, &e)
	for _, send := range append(append([]message.Send(nil), e.Eager...), e.Sends...) {
		for to := range a.all {
			if to != id && (send.To == message.ToAll || send.To == to) {
				a.post(id, to, send.Frame)
			}
		}
	}
	for _, o := range e.Execute {
		for _, q := range o.Requests {
			s.ran[q.Number] = true
		}
	}
	for _, x := range e.Events {
		if x.Kind == EventLeft && a.whole {
			a.left++
		}
	}
	if s.wal.appended > s.wal.synced {
		a.step(id, Synced{s.wal.appended})
	}
}

func (a *assembly) post(from, to int, f *wire.Frame) {
	at := a.now + 1 + a.random.IntN(2)
	if !a.whole {
		if a.random.IntN(3) == 0 {
			return
		}
		at += a.random.IntN(100)
	}
	a.onWay[at] = append(a.onWay[at], parcel{from, to, f})
}

func (a *assembly) tick() {
	a.now++
	for id, s := range a.all {
		s.time += s.rate
		if s.asleep <= a.now {
			a.step(id, Clock{message.Ticks(s.time / 1000), 10_000_000 + int64(a.now)*10 + s.wall})
			a.step(id, Flush{})
		}
	}
	for _, p := range a.onWay[a.now] {
		if a.all[p.to].asleep > a.now {
			continue
		}
		m, err := message.Decode(a.w.cfg, p.frame)
		if err != nil {
			a.t.Fatal(err)
		}
		if a.all[p.to].Wants(p.from, m) {
			a.step(p.to, Received{p.from, message.Verified{Message: m}})
		}
	}
	delete(a.onWay, a.now)
	for id := len(a.all); id < int(a.w.cfg.Size()); id++ {
		if a.now%5 == id%5 {
			a.spam(id)
		}
	}
}

// spam is a view-change and a status of views somewhat ahead, each replica being
// told others.
func (a *assembly) spam(id int) {
	for to, s := range a.all {
		v := s.view + 1 + message.View(a.random.IntN(30))
		a.post(id, to, a.w.signed(message.KindViewChange, id, message.Encode(&message.ViewChange{View: v})))
		a.post(id, to, a.w.plain(message.KindStatus, id, message.Encode(&message.Status{View: v, Active: true, Ask: true})))
	}
}

// ask has a client ask all, again and again, until all have executed it, and
// returns how many ticks that took.
func (a *assembly) ask(limit int) int {
	a.asked++
	q := a.w.request(a.asked, 1)
	for n := range limit {
		missing := false
		for id, s := range a.all {
			missing = missing || !s.ran[a.asked]
			if n%50 == 0 && s.asleep <= a.now && !s.ran[a.asked] {
				a.step(id, Received{FromClient, a.w.msg(a.t, q.Frame())})
			}
		}
		if !missing {
			return n
		}
		a.tick()
	}
	return limit
}

// chaos is lost and late frames, processes that stand still for minutes, and
// clocks that are hours off, while a request waits.
func (a *assembly) chaos() {
	for range 4 {
		s := a.all[a.random.IntN(len(a.all))]
		s.asleep = a.now + a.random.IntN(400)
		s.time += a.random.IntN(2) * 1000 * a.random.IntN(30_000)
		s.wall = a.random.Int64N(7_200_000) - 3_600_000
		a.ask(300)
	}
	a.whole = true
	for id, s := range a.all {
		s.asleep, s.wall = 0, a.random.Int64N(500)
		for peer := range a.all {
			if peer != id {
				a.step(id, LinkUp{peer})
			}
		}
	}
}

// Once links are timely, all correct replicas meet in a view whose primary is
// correct within the sum of f+1 time-outs, wherever chaos left them, and stay
// there, whatever f spammers say [I9].
func TestViewsConverge(t *testing.T) {
	for _, n := range []int{4, 7} {
		for seed := range testenv.Runs(8) {
			t.Run(fmt.Sprint(n, "/", seed), func(t *testing.T) {
				a := newAssembly(t, n, seed)
				a.chaos()
				f, longest := a.w.cfg.Size().F(), message.Ticks(0)
				for _, s := range a.all {
					longest = max(longest, s.monitor.timeout)
				}
				bound := 0
				for i := range f + 1 {
					bound += int(min(longest<<i, a.w.cfg.Params.ViewMax))
				}
				const links = 100 // ticks for the frames of all those views
				took := a.ask(10_000)
				if took > bound+links || a.left > (f+2)*len(a.all) {
					t.Fatalf("I9: a request took %d ticks, allowed are %d; %d times a replica left a view", took, bound+links, a.left)
				}
				a.left = 0
				for range 10 {
					took = max(took, a.ask(1000))
				}
				if a.left > 0 || took == 1000 {
					t.Fatalf("I9: %d times a replica left a view in which requests execute", a.left)
				}
			})
		}
	}
}
