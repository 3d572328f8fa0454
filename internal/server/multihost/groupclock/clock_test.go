package groupclock

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/quorum"
)

const (
	epoch     = 1_700_000_000_000
	timeBound = 1000
	tick      = 10
	year      = 365 * 24 * 3600 * 1000
)

// network runs the correct members of a group. The seats after theirs are faulty.
type network struct {
	size   quorum.Size
	random *rand.Rand
	now    int64
	hosts  []int64 // how far each correct member's host is ahead
	clocks []*Clock
	events map[int64][]func()
	delay  int64                 // one way, in ticks at most
	lie    func(asker int) int64 // how far a faulty member claims to be ahead; nil: it is silent
	polls  int

	// script, if set, replaces lie. It returns how far the faulty members claim to be ahead, and whether they answer.
	script func(asker int, q Question) (earliest, latest int64, answers bool)
	late   []int64 // by how many ticks the scripted answers to each correct member are delayed
	slept  []int64 // for how long each correct member's monotonic clock has stood still
	cut    func(from, to int) bool
}

func newNetwork(seed uint64, size quorum.Size, hosts ...int64) *network {
	w := &network{size: size, random: rand.New(rand.NewPCG(seed, 0)), hosts: hosts, events: map[int64][]func(){}, delay: 2,
		late: make([]int64, len(hosts)), slept: make([]int64, len(hosts))}
	for seat := range hosts {
		c := New(0)
		c.Enter(Group{size, seat, timeBound})
		c.Suspect()
		w.clocks = append(w.clocks, c)
	}
	return w
}

func (w *network) within(ticks int64, do func()) {
	at := w.now + tick*(1+w.random.Int64N(ticks))
	w.events[at] = append(w.events[at], do)
}

func (w *network) run(millis int64) {
	for range millis / tick {
		w.now += tick
		for seat, c := range w.clocks {
			c.Advance(w.now-w.slept[seat], epoch+w.now+w.hosts[seat])
		}
		for _, do := range w.events[w.now] {
			do()
		}
		delete(w.events, w.now)
		for seat, c := range w.clocks {
			if q, ask := c.Step(); ask {
				w.ask(seat, q)
			}
		}
	}
}

func (w *network) ask(from int, q Question) {
	w.polls++
	for to := range int(w.size) {
		switch {
		case to == from, w.cut != nil && w.cut(from, to):
		case to < len(w.clocks):
			w.within(w.delay, func() {
				if q.Alert {
					w.clocks[to].Alerted()
				}
				r := w.clocks[to].Reading()
				w.within(w.delay, func() { w.clocks[from].Receive(to, q.Serial, r) })
			})
		case w.script != nil:
			if earliest, latest, answers := w.script(from, q); answers {
				at := w.now + tick*(1+w.late[from])
				w.events[at] = append(w.events[at], func() {
					now := epoch + w.now
					w.clocks[from].Receive(to, q.Serial, Reading{now + earliest, now + earliest, now + latest})
				})
			}
		case w.lie != nil:
			w.within(1<<w.random.IntN(8), func() {
				time := epoch + w.now + w.lie(from)
				for range 3 {
					w.clocks[from].Receive(to, q.Serial, Reading{time, time, time})
				}
				w.clocks[from].Alerted()
			})
		}
	}
}

// times returns how far the correct members are ahead, in ascending order.
func (w *network) times() (all []int64) {
	for _, c := range w.clocks {
		all = append(all, c.Now()-epoch-w.now)
	}
	slices.Sort(all)
	return all
}

func (w *network) want(t *testing.T, time int64) {
	t.Helper()
	if all := w.times(); all[0] < time-timeBound/4 || all[len(all)-1] > time+timeBound/4 {
		t.Fatalf("after %d ms the members are at %v, want %d", w.now, all, time)
	}
}

func TestMembersAgreeAndFallSilent(t *testing.T) {
	for name, c := range map[string]struct {
		size        quorum.Size
		hosts       []int64
		within, end int64
	}{
		"two ahead":           {4, []int64{0, 0, 3000, 10_000}, 500, 0},
		"all apart":           {4, []int64{-30_000, -5000, 10_000, 30_000}, 500, -5000},
		"one a year ahead":    {4, []int64{0, 0, 0, year}, 500, 0},
		"one a year behind":   {4, []int64{0, 0, 0, -year}, 500, 0},
		"all apart, one down": {4, []int64{0, 30_000, 60_000}, 7000, 30_000},
		"two of six behind":   {6, []int64{-9000, -9000, 0, 0, 0, 0}, 500, 0},
		"alone":               {1, []int64{5000}, 500, 5000},
	} {
		t.Run(name, func(t *testing.T) {
			w := newNetwork(1, c.size, c.hosts...)
			w.run(c.within)
			w.want(t, c.end)
			w.run(5000)
			polls := w.polls
			w.run(60_000)
			w.want(t, c.end)
			if w.polls != polls {
				t.Errorf("I10: %d polls after the members agreed", w.polls-polls)
			}
		})
	}
}

func TestHalfOfTheHostsCannotImposeAnotherYear(t *testing.T) {
	w := newNetwork(1, 4, 0, 0, year, year)
	w.run(20_000)
	if got := w.times(); !slices.Equal(got, w.hosts) {
		t.Errorf("the members are at %v", got)
	}
}

func TestSlowLinksAreNotTakenForSkew(t *testing.T) {
	w := newNetwork(1, 4, 0, 0, 0, 0)
	w.delay = 70
	for range 100 {
		w.clocks[0].Suspect()
		w.run(1000)
		if got := w.times(); !slices.Equal(got, w.hosts) {
			t.Fatalf("the members are at %v", got)
		}
	}
}

func TestTimeFollowsTheHosts(t *testing.T) {
	for _, sign := range []int64{1, -1} {
		w := newNetwork(1, 4, 0, 0, 0, 0)
		w.run(1000)
		w.hosts = []int64{0, 0, sign * 30_000, sign * year}
		w.run(100_000)
		w.want(t, 0)
		w.hosts = slices.Repeat([]int64{sign * 3000}, 4)
		w.run(100_000)
		w.want(t, sign*1000)
		w.run(300_000)
		if got := w.times(); !slices.Equal(got, w.hosts) {
			t.Fatalf("the members end at %v, and their hosts are at %v", got, w.hosts)
		}
		w.hosts = slices.Repeat([]int64{sign * year}, 4)
		w.run(500)
		w.want(t, sign*year)
	}
}

// The liars supply f votes for any time. A lease can therefore begin at any time at which q−f correct
// members are, and end at any time that q−f have reached. The difference is what a lease of any TTL loses.
func TestLiarsCostALeaseAtMostOneTimeBound(t *testing.T) {
	for seed := range uint64(200) {
		size := []quorum.Size{4, 4, 5, 7}[seed%4]
		w := newNetwork(seed, size, make([]int64, int(size)-size.F())...)
		for seat := range w.hosts {
			w.hosts[seat] = w.random.Int64N(60_001)
		}
		w.delay = 1 + w.random.Int64N(10)
		claims := slices.Concat(w.hosts, []int64{-year, year, 61_000, math.MaxInt64 - epoch - year, math.MinInt64})
		told := make([]int64, len(w.hosts))
		w.lie = func(asker int) int64 { return told[asker] }
		voters, granted, times := size.Quorum()-size.F(), int64(year), []int64(nil)
		for w.now < 150_000 {
			if w.now > 30_000 {
				w.lie = func(int) int64 { return 61_000 } // for long enough that a gradual correction would show
				w.run(1000)
			} else if w.random.IntN(50) == 0 {
				told[w.random.IntN(len(told))] = claims[w.random.IntN(len(claims))]
			}
			w.run(tick)
			times = w.times()
			for i, time := range times[voters-1:] {
				if time-times[i] <= 2*timeBound {
					granted = min(granted, time)
				}
			}
			if lost := times[len(times)-voters] - granted; lost > timeBound {
				t.Fatalf("seed %d: a lease has lost %d ms after %d ms; hosts %v, times %v", seed, lost, w.now, w.hosts, times)
			}
			if times[0] < slices.Min(w.hosts) || times[len(times)-1] > slices.Max(w.hosts) {
				t.Fatalf("seed %d: the times %v are outside the hosts' clocks %v", seed, times, w.hosts)
			}
		}
		if times[len(times)-1]-times[0] > timeBound*3/4 {
			t.Fatalf("seed %d: the members end at %v", seed, times)
		}
	}
}

func TestLiarCannotKeepMembersApart(t *testing.T) {
	w := newNetwork(1, 4, 0, 30_000, 60_000)
	w.lie = func(asker int) int64 { return w.hosts[asker] }
	w.run(10_000)
	w.want(t, 30_000)
}

func TestPollsAreRateLimited(t *testing.T) {
	w := newNetwork(1, 4, 0, 0, 0, 0)
	for range 6000 {
		w.clocks[0].Alerted()
		w.run(tick)
	}
	if w.polls > 80 {
		t.Errorf("constant alerts have caused %d polls in a minute", w.polls)
	}
}
