package groupclock

import "github.com/tagma-db/tagma/quorum"

// patience is long enough for an alerted member to end the poll that it is in, and to step back
// after two more, even if a liar makes each of them time out.
const patience = 4 * pollTimeout

// leaders are the members that were well ahead of this one in every recent poll. A member follows
// f+1 of them once they have had the chance to step back.
//
// A liar can make any member announce a step and then withdraw it, again and again, or move it in
// small steps. So that none of this prolongs the wait,
//
//  1. it starts again only when a leader has really stepped back, or this member has. The rest may then
//     follow. The set only shrinks, so a liar can leave it only once.
//  2. this member's forward steps leave it running. They go no further than a quorum is, and a leader
//     steps back to that time anyway.
//  3. at its end, this member announces the leaders' time for as long again. That stops their
//     announcements of a step back, so that a poll finds them where they are.
//
// For example, a member is 30 s behind two others, and the fourth answers every second poll. Each
// answer shows a quorum ahead, and no poll confirms that. The member follows the two after 4 s.
type leaders struct {
	seats quorum.Set // more than f, or none
	since int64      // monotonic time of the last change
	due   bool       // the wait is over
	time  int64      // if due: what f+1 of them will have reached unless they step back
}

// observe returns the time to follow, or this member's own.
func (l *leaders) observe(s survey, now int64) int64 {
	if l.due && now > l.since+2*patience { // a liar among them holds back, and others may be ahead by now
		*l = leaders{}
	}
	ahead := s.only(func(x sample) bool {
		lead := x.latest.least - s.own
		return lead > 2*s.tolerance() && lead <= maxLead && (l.seats == 0 || l.seats.Has(x.seat))
	})
	var seats quorum.Set
	for _, x := range ahead.samples {
		seats.Add(x.seat)
	}
	switch {
	case seats.Len() < s.Size.Weak():
		*l = leaders{}
	case seats != l.seats:
		*l = leaders{seats: seats, since: now}
	case now >= l.since+patience:
		l.due, l.time = true, ahead.reachedBy(s.Size.Weak(), latestTime)
		return ahead.reachedBy(s.Size.Weak(), memberTime)
	}
	return s.own
}
