package groupclock

import "testing"

// Two liars of seven bring member 0 forward, and then fetch back those that it has joined. A quorum then
// works at the early time, and must not follow member 0, which may not step back yet.
func TestNobodyFollowsAMemberThatHoldsAStepBack(t *testing.T) {
	const ahead = 30_000
	for seed := range uint64(20) {
		w := newNetwork(seed, 7, 0, 0, ahead, ahead, ahead)
		w.script = func(asker int, _ Question) (int64, int64, bool) {
			switch {
			case asker == 1 && w.times()[2] > timeBound:
				return 0, 0, true
			case asker > 1 && w.clocks[0].correction > 0 && w.clocks[asker].correction == 0:
				return 0, 0, true
			}
			return 2 * ahead, 2 * ahead, true
		}
		granted := false
		for range 30_000 / tick {
			w.run(tick)
			third := w.times()[2]
			if granted = granted || third < timeBound; granted && third > timeBound {
				t.Fatalf("seed %d: after %d ms the members are at %v, and a lease has lost that", seed, w.now, w.times())
			}
		}
		if !granted {
			t.Fatalf("seed %d: the liars have fetched nobody back", seed)
		}
		w.requireAgreement(t, 0)
	}
}

func TestMembersFollowTheirHostsBackAtOnce(t *testing.T) {
	w := settled(1, 4, 4)
	for _, time := range []int64{year, 0} {
		w.hosts = []int64{time, time, time, time}
		w.run(500)
		w.want(t, time)
	}
}

func TestHeldStepOutlastsAPollWithoutAQuorum(t *testing.T) {
	c := New(0)
	c.holdUntil = hold
	c.conclude(surveyOfFour(-9000, -9000, 0))
	if c.conclude(surveyOfFour()); c.Reading().Earliest != -9000 {
		t.Errorf("the member answers %+v", c.Reading())
	}
}
