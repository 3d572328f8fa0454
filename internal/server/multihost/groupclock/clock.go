package groupclock

import (
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
)

const (
	// MaxSpread is how far the clocks of correct hosts may be apart: a minute, and a margin.
	MaxSpread = 64_000
	// maxLead is how far the times of correct members may be apart. Each may be MaxSpread from its host's
	// clock, for example if that was set while the node was down.
	maxLead = 3 * MaxSpread
	// Resolution is the largest difference between clocks that counts as an error of measurement.
	Resolution = 100

	slewDivisor = 100 // a gradual correction gains or loses 1 ms in so many

	pollTimeout = 1000 // also the longest pause between the starts of two polls
	firstPause  = 50
	calmAfter   = 10_000 // without a poll, after which the pauses start again from the shortest

	// hold is for how long a member takes no step back after one forward. It lets another slow member
	// finish its wait, even if that starts again once. A step of over maxLead is no work of a slow member, and is not held.
	hold = 2*patience + 2*pollTimeout
)

// Group describes the membership in which a Clock polls.
type Group struct {
	Size      quorum.Size
	Self      int   // this member's seat
	TimeBound int64 // message.Params.TimeBound
}

// tolerance is the difference between members that needs no correction.
func (g Group) tolerance() int64 { return g.TimeBound / 5 }

// Reading is a member's answer to a poll, in Unix time.
type Reading struct {
	Host             int64 // its host's clock
	Earliest, Latest int64 // its time now and after the step that it intends, in ascending order
}

// Question is a poll for the caller to send to all other members.
type Question struct {
	Serial uint16
	Alert  bool // they should poll too
}

// Clock is one member's time in one group. In each round, call Advance, pass on what has arrived,
// call Advance again, and then Step and Reading. That order keeps a stalled round from falsifying a reading.
type Clock struct {
	group Group

	started         bool
	monotonic, host int64 // as of the last Advance
	correction      int64
	slew, slewedAt  int64 // what the correction has yet to gain gradually, and when it last did
	intent          int64 // the step that the poll under way must confirm
	heldBack        int64 // a step back that it only announces for now
	holdUntil       int64 // monotonic time until which it does so
	leaders         leaders
	gap             gap

	poll          *poll // nil: none is under way
	serial        uint16
	wanted, alert bool // another poll, and whether it asks the others to poll
	nextAt, pause int64
}

// New returns a Clock that starts with a correction.
func New(correction int64) *Clock { return &Clock{correction: correction} }

// Enter sets the membership. Seats may have changed, so a poll that is under way starts again.
func (c *Clock) Enter(g Group) {
	c.group = g
	if c.poll != nil {
		c.Suspect()
	}
	c.dropPoll()
}

func (c *Clock) dropPoll() {
	c.poll, c.intent = nil, 0
	c.leaders.drop(c.monotonic)
}

// Now returns the member's time.
func (c *Clock) Now() int64 { return c.host + c.correction }

// Correction returns how far the member's time is ahead of its host's clock.
func (c *Clock) Correction() int64 { return c.correction }

// Until returns how long to sleep so as not to miss a time.
func (c *Clock) Until(time int64) int64 {
	left := max(0, time-c.Now())
	if c.slew > 0 {
		left -= left / slewDivisor
	}
	return left
}

// Advance takes simultaneous readings of the monotonic clock and the host's wall clock.
func (c *Clock) Advance(monotonic, host int64) {
	if jump := host - c.host - (monotonic - c.monotonic); c.started && abs(jump) > Resolution {
		if jump > 0 {
			c.gap.open(c.correction)
		}
		c.correction -= jump
		c.nextAt, c.pause = min(c.nextAt, monotonic), 0
		c.dropPoll()
		c.Suspect()
	}
	c.started, c.monotonic, c.host = true, monotonic, host
	most := (monotonic - c.slewedAt) / slewDivisor
	gain := max(-most, min(c.slew, most))
	c.correction, c.slew, c.slewedAt = c.correction+gain, c.slew-gain, c.slewedAt+most*slewDivisor
}

// Suspect says that some member's time may be wrong, so that all should poll.
func (c *Clock) Suspect() { c.wanted, c.alert = true, true }

// Alerted says that another member has asked this one to poll.
func (c *Clock) Alerted() { c.wanted = true }

// Reading returns the answer to another member's poll.
func (c *Clock) Reading() Reading {
	back, forward := c.announced()
	return Reading{Host: c.host, Earliest: c.Now() + back, Latest: c.Now() + forward}
}

// announced returns the largest steps that the member may take when its next poll ends.
func (c *Clock) announced() (back, forward int64) {
	back, forward = min(c.intent, c.heldBack, 0), max(c.intent, 0)
	if c.leaders.due {
		forward = max(forward, c.leaders.time-c.correction)
	}
	if c.gap.polls > 0 {
		forward = max(forward, c.gap.time-c.correction)
	}
	return back, forward
}

// Receive takes another member's answer. Only its first to the poll under way counts.
func (c *Clock) Receive(seat int, serial uint16, r Reading) {
	if c.poll != nil && serial == c.serial && seat != c.group.Self {
		c.poll.add(seat, r)
	}
}

// Due returns the monotonic time at which Step has work without any input, if there is one.
func (c *Clock) Due() (at int64, ok bool) {
	switch {
	case c.poll == nil:
		return c.nextAt, c.wanted
	case c.poll.answered.Len() == int(c.group.Size)-1:
		return c.monotonic, true
	}
	return c.poll.deadline, true
}

// Step acts on a poll that has ended, which may change Now, and begins the next if one is due.
// A poll waits for all members or its timeout, so that a liar gains nothing by answering first.
func (c *Clock) Step() (q Question, ask bool) {
	if c.poll != nil {
		c.poll.date(c.host)
		if at, _ := c.Due(); at > c.monotonic {
			return q, false
		}
		c.conclude(c.poll.survey(c.group, c.correction))
		c.poll = nil
	}
	if c.intent == 0 && (!c.wanted || c.monotonic < c.nextAt) {
		return q, false
	}
	if c.monotonic > c.nextAt+calmAfter {
		c.pause = 0
	}
	c.pause = flow.Backoff(c.pause, firstPause, pollTimeout)
	c.serial++
	q = Question{Serial: c.serial, Alert: c.alert}
	c.nextAt, c.wanted, c.alert = c.monotonic+c.pause, false, false
	c.poll = &poll{askedAt: c.host, deadline: c.monotonic + pollTimeout}
	return q, true
}

// conclude takes a step as far as it was announced, announces one, or sets the gradual correction.
func (c *Clock) conclude(s survey) {
	back, forward := c.announced()
	confirms := c.intent != 0
	c.intent = 0
	if len(s.samples) < s.Size.Quorum() {
		c.leaders.drop(c.monotonic)
		c.Suspect()
		return
	}
	target, resumed, followed := s.quorumTime(), c.gap.observe(s), c.leaders.observe(s, c.monotonic)
	if c.heldBack != 0 { // the wait of those that announce this member's time has given it no chance to step back
		target = s.atEarliest().quorumTime()
	}
	if target >= s.own {
		target = max(target, resumed, followed)
	}
	step := s.distance(s.nearHosts(target))
	taken := max(back, min(step, forward))
	c.slew, c.heldBack = 0, 0
	switch {
	case step < -s.tolerance() && step >= -maxLead && c.monotonic < c.holdUntil:
		c.heldBack = step
		c.Suspect()
	case confirms, abs(taken) > s.tolerance():
		c.correction += taken
		if taken < 0 {
			c.leaders.drop(c.monotonic)
		} else if taken > s.tolerance() {
			c.holdUntil = c.monotonic + hold
		}
		c.Suspect()
	case abs(step) > s.tolerance():
		c.intent = step
	case c.leaders.seen, c.gap.polls > 0, s.undecided():
		c.Suspect()
	default:
		goal, certain := s.withinHosts()
		if certain {
			c.slew = s.distance(goal)
		} else {
			c.wanted = true
		}
	}
}

func abs(x int64) int64 { return max(x, -x) }
