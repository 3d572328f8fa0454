package host

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/packed"
)

// A transfer cannot tell a lost answer from one that is still on a slow link. It therefore keeps the
// fetches that have timed out, accepts their answers, and repeats them only when it has no other work.

const (
	maxOverdue = 8           // fetches of one source
	minRest    = 5 * askTime // ticks for which a source is not asked after a timeout
	maxPauses  = 4           // see backOff
)

// rowBatch is the rows that a fetch and its repetitions ask for. An answer removes only the rows
// that it brings, so a short or false one cannot make the other answers useless.
type rowBatch struct {
	rows    []packed.Row // still to come, ascending; at most message.MaxStateItems
	fetches int          // that are under way or overdue
}

// open reports whether the rows are still to come. A fetch of something else has no batch.
func (b *rowBatch) open() bool { return b != nil && len(b.rows) > 0 }

// expire makes the fetches overdue whose time has passed.
func (t *transfer) expire() {
	t.asks = slices.DeleteFunc(t.asks, func(a *ask) bool {
		if a.due > t.now {
			return false
		}
		s := &t.sources[a.to]
		rest := s.rest(a)
		s.path.deep = false
		if s.ended(a); a.long() {
			s.timer.Expired()
		} else {
			rest = max(rest, t.backOff(s, minRest))
		}
		s.avoid = t.now + rest
		if s.overdue = append(s.overdue, a); len(s.overdue) > maxOverdue || t.basic {
			t.release(s.overdue[0])
			s.overdue = slices.Delete(s.overdue, 0, 1)
		}
		return true
	})
}

// backOff returns how long to leave a source alone after a fetch that brought nothing. The pause
// doubles up to maxPauses times the least, once for all the fetches that were under way together.
func (t *transfer) backOff(s *source, least message.Ticks) message.Ticks {
	if s.avoid <= t.now && !t.basic {
		s.pause = flow.Backoff(s.pause, least, maxPauses*least)
	}
	return max(s.pause, least)
}

// rest returns how long a source gets for an overdue answer before it is asked for more. One
// that is slow on purpose gains nothing, because the others may repeat its fetches meanwhile.
func (s *source) rest(a *ask) message.Ticks {
	return max(minRest, min(2*s.took, maxOverdue*message.Ticks(flow.Longest(a.size))))
}

// answered ends the fetch that an answer belongs to, and returns it or nil. The caller releases it.
func (t *transfer) answered(from int, b *message.StateBlob) (a *ask) {
	s := &t.sources[from]
	matches := func(a *ask) bool { return a.id == b.ID && a.to == from }
	if i := slices.IndexFunc(t.asks, matches); i >= 0 {
		a = t.asks[i]
		t.asks = slices.Delete(t.asks, i, i+1)
		s.ended(a)
		s.measure(a, b, t.now)
	} else if i := slices.IndexFunc(s.overdue, matches); i >= 0 {
		a = s.overdue[i]
		s.overdue = slices.Delete(s.overdue, i, i+1)
		s.measure(a, b, t.now)
		if s.avoid = 0; i < len(s.overdue) { // the next answer is probably on its way
			s.avoid = t.now + s.rest(s.overdue[i])
		}
	}
	return a
}

// measure learns from the latency of a long answer.
func (s *source) measure(a *ask, b *message.StateBlob, now message.Ticks) {
	if a.long() && len(b.Items) > 0 {
		s.took = now - a.sent
		s.window.Delivered(a.sample, uint64(s.took))
		s.timer.Answered(uint64(s.took))
	}
}

// release makes the rows of a fetch that has ended missing again, unless another fetch has them.
func (t *transfer) release(a *ask) {
	if b := a.batch; b != nil {
		if b.fetches--; b.fetches == 0 {
			t.miss(b.rows)
		}
	}
}

// overdue returns the overdue fetches of all sources.
func (t *transfer) overdue() (all []*ask) {
	for i := range t.sources {
		all = append(all, t.sources[i].overdue...)
	}
	return all
}

// repeatRows asks again for the rows of overdue fetches, first for those that were repeated least.
func (t *transfer) repeatRows() {
	stalled := slices.DeleteFunc(t.overdue(), func(a *ask) bool { return !a.batch.open() })
	slices.SortStableFunc(stalled, func(a, b *ask) int { return a.batch.fetches - b.batch.fetches })
	for _, a := range stalled {
		if !slices.ContainsFunc(t.asks, func(b *ask) bool { return b.batch == a.batch }) && t.pick() >= 0 {
			t.askBatch(a.batch)
		}
	}
}

// awaitsRows reports whether any fetch has yet to bring rows.
func (t *transfer) awaitsRows() bool {
	return slices.ContainsFunc(append(t.overdue(), t.asks...), func(a *ask) bool { return a.batch.open() || t.basic })
}
