package groupclock

import "github.com/tagma-db/tagma/quorum"

// patience is long enough for an alerted member to end the poll that it is in, and to step back
// after two more, even if a liar makes each of them time out.
const patience = 4 * pollTimeout

// leaders are the members that were well ahead of this one in every recent poll.
type leaders struct {
	seats quorum.Set // more than f, or none
	since int64      // monotonic time of the last change
}

// observe returns the time that f+1 leaders have reached, once they have had the chance to step back.
// The wait starts again when one does, because the rest may now follow it. The set only shrinks, so a
// liar can cause that only once.
func (l *leaders) observe(s survey, now int64) (time int64, follow bool) {
	var seats quorum.Set
	var ahead survey
	for _, x := range s.samples {
		lead := x.time.least - s.own
		if lead > 2*s.tolerance() && lead <= MaxSpread && (l.seats == 0 || l.seats.Has(x.seat)) {
			seats.Add(x.seat)
			ahead.samples = append(ahead.samples, x)
		}
	}
	switch {
	case seats.Len() < s.Size.Weak():
		*l = leaders{}
	case seats != l.seats:
		*l = leaders{seats, now}
	case now >= l.since+patience:
		return ahead.reachedBy(s.Size.Weak(), memberTime), true
	}
	return 0, false
}

// postpone starts the wait again. While this member intended a step, the leaders could not step back to it.
func (l *leaders) postpone(now int64) { l.since = now }
