package groupclock

// gapPolls is how many polls with a quorum may leave a gap unexplained. The links of a host that has
// just resumed do not all come back at once.
const gapPolls = 4

// gap is a jump forward of the host's clock that is not explained yet. Either the wall clock was set,
// or the host was paused, and its monotonic clock stood still. The correction has cancelled the jump,
// which is right in the first case and leaves the member behind in the second. Only the others can tell:
//
//  1. The member announces a step to the time that it would have without the cancellation, so that
//     nobody steps back to it meanwhile.
//  2. It takes that step once f+1 others are within the time bound of that time. One of them is correct.
//  3. It withdraws the step once too few members remain that could be.
//
// For example, two hosts of four resume after 20 s. Each finds two members 20 s ahead, and joins them.
// Had their wall clocks been set instead, they would have found nobody there.
type gap struct {
	polls int   // that are left; 0: there is no gap
	time  int64 // the correction before the jump
}

// open notes a jump forward, before the correction cancels it.
func (g *gap) open(correction int64) {
	if g.polls == 0 || g.time < correction {
		g.time = correction
	}
	g.polls = gapPolls
}

// observe returns the time to resume at, or this member's own.
func (g *gap) observe(s survey) int64 {
	if g.polls == 0 {
		return s.own
	}
	g.polls--
	there := s.only(func(x sample) bool {
		return x.earliest.most >= g.time-s.TimeBound && x.earliest.least <= g.time+s.TimeBound
	})
	silent := int(s.Size) - len(s.samples)
	switch {
	case g.time <= s.own+s.tolerance(), len(there.samples)+silent < s.Size.Weak():
		g.polls = 0
	case len(there.samples) >= s.Size.Weak():
		return min(g.time, there.reachedBy(s.Size.Weak(), memberTime))
	}
	return s.own
}
