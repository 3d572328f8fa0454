package groupclock

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/quorum"
)

// settled returns a group whose members have agreed and fallen silent. Their hosts are right.
func settled(seed uint64, size quorum.Size, correct int) *network {
	w := newNetwork(seed, size, make([]int64, correct)...)
	w.run(50_000)
	return w
}

// resume has some hosts come back from a pause, during which nobody has polled.
func (w *network) resume(pause int64, seats ...int) {
	for _, seat := range seats {
		w.slept[seat] += pause
	}
}

// requireAgreement runs until the correct members are within half a time bound, and requires that they stay so.
func (w *network) requireAgreement(t *testing.T, limit int64) {
	t.Helper()
	w.run(limit)
	for range 100 {
		if all := w.times(); all[len(all)-1]-all[0] > timeBound/2 {
			t.Fatalf("I9: after %d ms the members are at %v; their hosts are at %v", w.now, all, w.hosts)
		}
		w.run(100)
	}
}

// The liars claim to have been paused too. No healthy member ever steps back.
func TestPausedHostsRejoinTheirGroup(t *testing.T) {
	for _, c := range []struct {
		size            quorum.Size
		correct, paused int
	}{{4, 4, 1}, {4, 4, 2}, {4, 3, 1}, {7, 7, 4}, {7, 5, 2}} {
		for _, pause := range []int64{300, 3000, 40_000} {
			t.Run(fmt.Sprint(c, pause), func(t *testing.T) {
				w := settled(1, c.size, c.correct)
				w.lie = func(int) int64 { return -pause }
				w.resume(pause, []int{0, 1, 2, 3}[:c.paused]...)
				for range 1200 / tick {
					if w.run(tick); w.times()[c.paused] != 0 {
						t.Fatalf("the members are at %v", w.times())
					}
				}
				w.run(10_000)
				if got := w.times(); !slices.Equal(got, w.hosts) {
					t.Errorf("the members end at %v", got)
				}
			})
		}
	}
}

func TestPausedHostsWaitForTheirLinks(t *testing.T) {
	w := settled(1, 4, 4)
	w.resume(20_000, 0, 1)
	for _, down := range [][]int{{2, 3}, {2, 3}, {2, 3}, {3}} {
		w.cut = func(from, to int) bool {
			return from < 2 && slices.Contains(down, to) || to < 2 && slices.Contains(down, from)
		}
		w.run(2500)
	}
	w.cut = nil
	w.run(2000)
	w.want(t, 0)
}

// One member has drifted ahead unnoticed, and a liar sides with it when the host of another jumps.
func TestJumpIsNoPauseUnlessTheOthersAreWhereItEnds(t *testing.T) {
	for _, jump := range []int64{10_000, 50_000} {
		w := settled(1, 4, 3)
		for range 30_000 / 50 {
			w.hosts[0] += 50
			w.run(tick)
		}
		w.lie, w.hosts[1] = func(int) int64 { return jump }, jump
		for range 20_000 / tick {
			if w.run(tick); w.times()[1] > timeBound/4 {
				t.Fatalf("a jump of %d ms has moved the members to %v", jump, w.times())
			}
		}
		w.want(t, 0)
	}
}

// Member 0 is 30 s behind the other two, and the liar provokes steps that lead nowhere.
func TestLiarCannotProlongTheWaitForLeaders(t *testing.T) {
	const behind = -30_000
	for name, lie := range map[string]func(asker int, c *Clock, q Question) (claim int64, answers bool){
		"every second poll": func(_ int, _ *Clock, q Question) (int64, bool) { return 0, q.Serial%2 == 0 },
		"steps forward that no poll confirms": func(asker int, c *Clock, _ Question) (int64, bool) {
			return 0, asker == 0 && c.intent == 0
		},
		"steps back that no poll confirms": func(asker int, c *Clock, _ Question) (int64, bool) {
			return behind, asker > 0 && c.intent == 0
		},
		"small steps forward": func(asker int, c *Clock, _ Question) (int64, bool) { return behind + c.correction + 250, asker == 0 },
		"small steps back":    func(asker int, c *Clock, _ Question) (int64, bool) { return c.correction - 250, asker > 0 },
	} {
		t.Run(name, func(t *testing.T) {
			w := newNetwork(1, 4, behind, 0, 0)
			w.script = func(asker int, q Question) (int64, int64, bool) {
				claim, answers := lie(asker, w.clocks[asker], q)
				return claim, claim, answers
			}
			w.requireAgreement(t, 10_000)
		})
	}
}

// The liar is one of only two leaders, and keeps its earliest time back. A third member gets ahead later.
func TestLeadersThatLeadNowhereAreChosenAgain(t *testing.T) {
	w := newNetwork(1, 4, -30_000, 0, 0)
	w.script = func(int, Question) (int64, int64, bool) { return -30_000, 0, true }
	w.cut = func(from, to int) bool { return from == 0 && to == 2 }
	w.run(2000)
	w.cut = nil
	w.requireAgreement(t, 15_000)
}

// patternedLiars returns a group whose liars keep to a random pattern for each member, which depends on
// the steps that it has announced. A link between correct members was cut for a while, and has just healed.
func patternedLiars(seed uint64, size quorum.Size) *network {
	w := newNetwork(seed, size, make([]int64, int(size)-size.F())...)
	for seat := range w.hosts {
		w.hosts[seat] = 20_000 * w.random.Int64N(4)
	}
	w.delayLies()
	patterns := make([][3][2]int, len(w.hosts))
	for i := range 6 * len(patterns) {
		patterns[i/6][i/2%3][i%2] = w.random.IntN(8)
	}
	w.script = func(asker int, _ Question) (int64, int64, bool) {
		c := w.clocks[asker]
		own, pattern := c.Now()-epoch-w.now, patterns[asker][min(abs(c.intent), 1)]
		if c.leaders.due {
			pattern = patterns[asker][2]
		}
		claims := []int64{0, 20_000, 40_000, 60_000, own - 250, own + 250, own, 0}
		earliest, latest := claims[pattern[0]], claims[pattern[0]]
		if pattern[1] < 3 {
			earliest -= 60_000
		}
		return earliest, latest, pattern[0] < 7
	}
	a, b := w.random.IntN(len(w.hosts)), w.random.IntN(len(w.hosts))
	w.cut = func(from, to int) bool { return from == a && to == b || seed%2 == 0 && from == b && to == a }
	w.run(w.random.Int64N(12_000))
	w.cut = nil
	return w
}

// No batch is proposed, so no rejection tells the members that they still disagree.
func TestMembersAgreeBesideAnyPatternOfLies(t *testing.T) {
	for seed := range uint64(300) {
		w := patternedLiars(seed, []quorum.Size{4, 5, 6}[seed/2%3])
		t.Run(fmt.Sprint(seed), func(t *testing.T) { w.requireAgreement(t, 15_000) })
	}
}

// Each liar can make a wait start again. In seeds 136 and 215 they also fetch back each member that has followed.
func TestMembersAgreeBesideTwoLiars(t *testing.T) {
	for seed := range uint64(300) {
		w := patternedLiars(seed, 7)
		t.Run(fmt.Sprint(seed), func(t *testing.T) { w.requireAgreement(t, 15_000+patience+pollTimeout) })
	}
}

// A member that has just followed does not step back yet, but says that it will, so that nobody follows it in turn.
func TestStepBackAfterOneForwardIsOnlyAnnounced(t *testing.T) {
	c := New(0)
	conclude := func(at int64, times ...int64) {
		s := surveyOfFour(times...)
		s.own, s.samples[0].earliest, s.samples[0].latest = c.correction, bounds{c.correction, c.correction}, bounds{c.correction, c.correction}
		c.monotonic = at
		c.conclude(s)
	}
	conclude(1, 9000, 9000, 9000)
	conclude(2, 9000, 9000, 9000)
	for _, at := range []int64{3, 4, 1 + hold} {
		if conclude(at, 0, 0, 9000); c.Now() != 9000 || c.Reading().Earliest != 0 || !c.wanted {
			t.Fatalf("after %d ms the member is at %d, and answers %+v", at, c.Now(), c.Reading())
		}
	}
	if conclude(2+hold, 0, 0, 9000); c.Now() != 0 {
		t.Errorf("the member stays at %d", c.Now())
	}
}

// The hosts are within a minute, but the members start with corrections from before the clocks were set.
func TestMembersAgreeFromOverAMinuteApart(t *testing.T) {
	for _, corrections := range [][]int64{{-40_000, 40_000, 30_000}, {-40_000, -40_000, 40_000}} {
		w := newNetwork(1, 4, 0, 0, 10_000)
		for seat, c := range w.clocks {
			c.correction = corrections[seat]
		}
		w.requireAgreement(t, 10_000)
	}
}

// delayLies draws by how much the liar delays its answers to each member.
func (w *network) delayLies() {
	for seat := range w.late {
		w.late[seat] = []int64{0, 50, 95, w.random.Int64N(96)}[w.random.IntN(4)]
	}
}

// Member 2 is ahead, and cannot step back while its link to member 1 is cut. The liar poses as a second leader, but holds back.
// The other two then announce the leaders' time, and member 2 must get its chance although they take turns.
func TestAnnouncementsLetALeaderStepBack(t *testing.T) {
	const ahead = 30_000
	for seed := range uint64(100) {
		w := newNetwork(seed, 4, 0, 0, ahead)
		w.delayLies()
		w.script = func(asker int, _ Question) (int64, int64, bool) {
			if c := w.clocks[asker]; asker == 2 || seed%2 == 0 && c.intent == 0 && !c.leaders.due {
				return ahead, ahead, true
			}
			return 0, ahead, true
		}
		later := w.random.Int64N(5000)
		w.cut = func(from, to int) bool { return from == 2 && to == 1 || from == 1 && to == 2 && w.now < later }
		w.run(5000 + w.random.Int64N(12_000))
		w.cut = nil
		t.Run(fmt.Sprint(seed), func(t *testing.T) { w.requireAgreement(t, 15_000) })
	}
}

// Member 0 chooses its leaders while it misses one of them. The liar makes both announce steps back, and leaves
// the leaders just when their time is announced.
func TestLeaderThatWasCutOffEndsThePause(t *testing.T) {
	const ahead = 30_000
	for seed := range uint64(200) {
		w := newNetwork(seed, 4, 0, ahead, ahead)
		w.delayLies()
		w.script = func(asker int, _ Question) (int64, int64, bool) {
			c := w.clocks[asker]
			if asker > 0 {
				return 0, 0, c.intent == 0
			}
			return 0, ahead, !c.leaders.due || seed%2 == 0 && c.leaders.seats.Len() == 2
		}
		w.cut = func(from, to int) bool { return from == 0 && to == 2 }
		w.run(500 + w.random.Int64N(12_000))
		w.cut = nil
		t.Run(fmt.Sprint(seed), func(t *testing.T) { w.requireAgreement(t, 15_000) })
	}
}
