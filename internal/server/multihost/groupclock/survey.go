package groupclock

import "slices"

// bounds say how far another clock is ahead of this host's.
type bounds struct{ least, most int64 }

// sample is what a poll has shown of one member.
type sample struct {
	seat                   int
	earliest, latest, host bounds // as in its Reading
}

// memberTime covers a member's time before and after the step that it has announced.
func memberTime(x sample) bounds { return bounds{x.earliest.least, x.latest.most} }
func latestTime(x sample) bounds { return x.latest }
func hostClock(x sample) bounds  { return x.host }

// survey is the result of a poll. Its methods need a quorum of samples. Like a correction, each
// time is relative to this host's clock.
type survey struct {
	Group
	own     int64    // this member's time
	samples []sample // at most one for each member, including this one
}

// only returns the survey of some members. It need not have a quorum.
func (s survey) only(keep func(sample) bool) survey {
	s.samples = slices.DeleteFunc(slices.Clone(s.samples), func(x sample) bool { return !keep(x) })
	return s
}

// atEarliest returns the survey as if every member were at the earliest time of its reading.
func (s survey) atEarliest() survey {
	s.samples = slices.Clone(s.samples)
	for i, x := range s.samples {
		s.samples[i].latest = x.earliest
	}
	return s
}

// reachedBy returns the latest time that so many clocks have certainly reached.
func (s survey) reachedBy(count int, clock func(sample) bounds) int64 {
	var all []int64
	for _, x := range s.samples {
		all = append(all, clock(x).least)
	}
	slices.Sort(all)
	return all[len(all)-count]
}

// notPassedBy returns the earliest time that so many clocks have certainly not passed.
func (s survey) notPassedBy(count int, clock func(sample) bounds) int64 {
	return -s.reachedBy(count, func(x sample) bounds { return bounds{least: -clock(x).most} })
}

// quorumTime returns the latest time that a quorum has reached, or this member's if that may be it.
// More than f members vouch for any other result, so it lies between the times of correct ones.
func (s survey) quorumTime() int64 {
	n, q := int(s.Size), s.Size.Quorum()
	if ahead := s.reachedBy(q, memberTime); ahead > s.own+s.tolerance() {
		return ahead
	}
	behind := s.notPassedBy(n-q+1, memberTime)
	if behind < s.own-maxLead { // two hosts that boot in 1970 must not take two others along
		behind = s.notPassedBy(n/2+1, memberTime)
	}
	if behind < s.own-s.tolerance() {
		return behind
	}
	return s.own
}

// undecided reports whether a member is at another time than this one, and the silent ones could give it f+1.
func (s survey) undecided() bool {
	elsewhere := s.only(func(x sample) bool {
		return x.latest.least > s.own+2*s.tolerance() || x.earliest.most < s.own-2*s.tolerance()
	})
	silent := int(s.Size) - len(s.samples)
	return silent > 0 && len(elsewhere.samples) > 0 && len(elsewhere.samples)+silent >= s.Size.Weak()
}

// nearHosts returns a time, or the hosts' own if a quorum of them is too far from it to be caught up with gradually.
func (s survey) nearHosts(time int64) int64 {
	if ahead := s.reachedBy(s.Size.Quorum(), hostClock); ahead > time+MaxSpread {
		return ahead
	}
	if behind := s.notPassedBy(s.Size.Quorum(), hostClock); behind < time-MaxSpread {
		return behind
	}
	return time
}

// withinHosts returns the time to approach gradually. It is later than this member's only if every
// host is ahead, because with a mere quorum a liar could outvote the slowest correct clock and shorten
// the leases. That is not certain while a member is silent.
func (s survey) withinHosts() (time int64, certain bool) {
	if slowest := s.reachedBy(len(s.samples), hostClock); slowest > s.own+s.tolerance() {
		return slowest, len(s.samples) == int(s.Size)
	}
	if behind := s.notPassedBy(s.Size.Quorum(), hostClock); behind < s.own-s.tolerance() {
		return behind, true
	}
	return s.own, true
}

// distance returns how far a time is ahead of this member's. A time that is nearly the host's own
// counts as that, so that errors of measurement leave no correction behind.
func (s survey) distance(time int64) int64 {
	if abs(time) <= Resolution {
		time = 0
	}
	return time - s.own
}
