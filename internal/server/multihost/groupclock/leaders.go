package groupclock

import "github.com/tagma-db/tagma/internal/base/quorum"

// patience is long enough for an alerted member to end the poll that it is in, and to step back
// after two more, even if a liar makes each of them time out.
const patience = 4 * pollTimeout

// retryPause precedes another wait for the same leaders. Two members that take turns at announcing
// their time then leave a leader the two polls that it needs to step back.
const retryPause = 6 * pollTimeout

// leaders are the members that were well ahead of this one in every recent poll. A member follows
// f+1 of them once they have had the chance to step back.
//
// A liar can make any member announce a step and then withdraw it, again and again, or move it in
// small steps. So that none of this prolongs the wait,
//
//  1. it starts again only when a leader has really stepped back, or this member has. The rest may then
//     follow. Whoever has left the leaders stays out while f+1 others are ahead, so a liar can leave only once.
//  2. this member's forward steps leave it running. They go no further than a quorum is, and a leader
//     steps back to that time anyway.
//  3. at its end, this member announces the leaders' time for as long again. That stops their
//     announcements of a step back, so that a poll finds f+1 members there. Those need not be leaders:
//     one that was cut off when the wait began needs no wait of its own.
//
// If a liar is one of only f+1 leaders, it can hold back, and the announcement just keeps the correct ones
// from stepping back. So the same leaders get their next chance only after retryPause.
//
// For example, a member is 30 s behind two others, and the fourth answers every second poll. Each
// answer shows a quorum ahead, and no poll confirms that. The member follows the two after 4 s.
type leaders struct {
	seen  bool       // the last poll has found more than f ahead, so another is needed
	seats quorum.Set // more than f, or none
	left  quorum.Set // those that have ceased to be leaders
	since int64      // monotonic time of the last change
	due   bool       // the wait is over
	dueAt int64      // if due: since when
	time  int64      // if due: what f+1 of them will have reached unless they step back

	tried   quorum.Set // the leaders whose time this member has announced lately
	retryAt int64      // monotonic time at which they are forgotten
}

// drop ends the wait, or the announcement.
func (l *leaders) drop(now int64) {
	if l.due {
		l.tried, l.retryAt = l.tried|l.seats, now+retryPause
	}
	l.seats, l.left, l.due = 0, 0, false
}

// observe returns the time to follow, or this member's own.
func (l *leaders) observe(s survey, now int64) int64 {
	if l.due && now > l.dueAt+patience { // a liar among them holds back, and others may be ahead by now
		l.drop(now)
	}
	if now >= l.retryAt {
		l.tried = 0
	}
	ahead := s.only(func(x sample) bool {
		lead := x.latest.least - s.own
		return lead > 2*s.tolerance() && lead <= maxLead
	})
	var seats quorum.Set
	for _, x := range ahead.samples {
		seats.Add(x.seat)
	}
	l.seen = seats.Len() >= s.Size.Weak()
	intact := l.seats != 0 && l.seats&^seats == 0
	l.left |= l.seats &^ seats
	seats &^= l.left
	switch {
	case seats.Len() < s.Size.Weak(), seats&^l.tried == 0:
		l.drop(now)
	case !intact:
		l.seats, l.since, l.due = seats, now, false
	case now >= l.since+patience:
		if !l.due {
			l.due, l.dueAt = true, now
		}
		l.time = ahead.only(func(x sample) bool { return l.seats.Has(x.seat) }).reachedBy(s.Size.Weak(), latestTime)
		return min(l.time, ahead.reachedBy(s.Size.Weak(), memberTime))
	}
	return s.own
}
