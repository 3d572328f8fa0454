package groupclock

import "testing"

// surveyOfFour is what member 0, at time 0, has heard of the times of the next members.
func surveyOfFour(times ...int64) survey {
	s := survey{Group: Group{Size: 4, TimeBound: 1000}, samples: []sample{{}}}
	for i, time := range times {
		s.samples = append(s.samples, sample{seat: i + 1, earliest: bounds{time, time}, latest: bounds{time, time}})
	}
	return s
}

func TestOneLeaderDoesNotChooseTheTime(t *testing.T) {
	for want, s := range map[int64]survey{0: surveyOfFour(0, 0, 9000), 5000: surveyOfFour(0, 5000, 9000)} {
		var l leaders
		l.observe(s, 1)
		if got := l.observe(s, 1+patience); got != want || l.time != want {
			t.Errorf("the member follows to %d and announces %d, want %d", got, l.time, want)
		}
	}
}

func TestOneMemberDoesNotExplainAGap(t *testing.T) {
	for name, c := range map[string]struct {
		survey survey
		want   int64
		open   bool
	}{
		"the others deny it":  {surveyOfFour(0, 0, 9000), 0, false},
		"one is silent":       {surveyOfFour(0, 9000), 0, true},
		"two are beyond it":   {surveyOfFour(0, 9500, 9900), 9000, true},
		"a second is near it": {surveyOfFour(0, 8500, 9000), 8500, true},
	} {
		var g gap
		g.open(9000)
		if got := g.observe(c.survey); got != c.want || c.open != (g.polls > 0) {
			t.Errorf("%s: the member resumes at %d with %d polls left, want %d", name, got, g.polls, c.want)
		}
	}
}

// Once this member has joined the three behind it, the three ahead may step back too, and need their time for that.
func TestOwnStepBackStartsTheWaitAgain(t *testing.T) {
	s, c := surveyOfFour(-5000, -5000, -5000, 9000, 9000, 9000), New(0)
	s.Size = 7
	for _, c.monotonic = range []int64{1, patience, 1 + patience} {
		s.own, s.samples[0].earliest, s.samples[0].latest = c.correction, bounds{c.correction, c.correction}, bounds{c.correction, c.correction}
		c.conclude(s)
	}
	if r := c.Reading(); r.Earliest != -5000 || r.Latest != -5000 {
		t.Errorf("the member answers %+v", r)
	}
}

// Members 4 and 5 take turns at being ahead. Each can start the wait again only once.
func TestLiarsCannotTakeTurnsAtLeavingTheLeaders(t *testing.T) {
	var l leaders
	for second := range int64(8) {
		s := surveyOfFour(9000, 9000, 9000, second%2*9000, (1-second%2)*9000)
		s.Size = 7
		if l.observe(s, 1+1000*second) == 9000 {
			return
		}
	}
	t.Errorf("the member still waits for %v", l.seats)
}

// Member 3 has got ahead during the wait. It counts towards f+1, but only as far as the leaders are.
func TestOnlyLeadersChooseTheTime(t *testing.T) {
	var l leaders
	l.observe(surveyOfFour(5000, 9000, 0), 1)
	if got := l.observe(surveyOfFour(5000, 9000, 9000), 1+patience); got != 5000 || l.time != 5000 {
		t.Errorf("the member follows to %d and announces %d", got, l.time)
	}
}

func TestFaultyMembersAloneLeaveNothingUndecided(t *testing.T) {
	s := surveyOfFour(0, 0, 0, 0, 9000)
	if s.Size = 7; s.undecided() {
		t.Error("one wrong clock and one silent member keep a group of seven polling")
	}
}
