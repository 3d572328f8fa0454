package twophase

import "github.com/tagma-db/tagma/internal/base/codec"

const (
	readerShare = 4   // readers hold writers up for at most one part in so many of the time
	turnOpenFor = 250 // ms after its start for which a turn admits further readers

	debtUnits = 2 // in a millisecond, so that two debts can share one
)

// turn is the last period in which one kind of reader could hold writers up. Times are the clocks'.
type turn struct {
	opened int64
	until  int64 // when writers go on, unless a reader joins or leaves
	limit  int64 // when they go on although locks remain
	debt   int64 // in debtUnits; the next turn opens once it is paid
}

// enter opens a turn if one is due, and reports whether the present one admits a reader. A turn may
// last twice as long as the one before, within some bounds, because locks last longer on a busy cluster.
func (t *turn) enter(now, shortest, longest int64) bool {
	if t.debt == 0 && t.until <= now {
		*t = turn{opened: now, until: now, limit: now + min(max(2*(t.until-t.opened), shortest), longest)}
	}
	return now < t.opened+turnOpenFor
}

// holdUntil moves the end of the turn. A time that has passed ends it now, if it is running.
func (t *turn) holdUntil(until, now int64) {
	if until > now || t.until > now {
		t.until = max(until, now)
	}
}

// turns divides a keyspace's time between its writers and the readers that stop them. Waiting
// reads and snapshots have separate debts, so that neither kind can starve the other.
type turns struct {
	settled          int64 // the clocks up to which the debts are counted
	reads, snapshots turn
}

func (s *turns) Code(c *codec.Coder) {
	codec.Numbers(c, &s.settled)
	for _, t := range []*turn{&s.reads, &s.snapshots} {
		codec.Numbers(c, &t.opened, &t.until, &t.limit, &t.debt)
	}
}

// settle charges the time for which writers were held up, and shares the time that has passed
// evenly among the debts. It must precede every change of a turn.
func (s *turns) settle(now int64) {
	if now < s.settled-Window { // the clocks were set back
		*s = turns{settled: now}
	}
	passed, both := max(now-s.settled, 0), []*turn{&s.reads, &s.snapshots}
	for _, t := range both {
		t.debt += readerShare * debtUnits * min(max(t.until-s.settled, 0), passed)
	}
	shared := min(debtUnits*passed/2, s.reads.debt, s.snapshots.debt)
	for _, t := range both {
		t.debt = max(t.debt-(debtUnits*passed-shared), 0)
	}
	s.settled += passed
}

// snapshotRest returns the milliseconds until the snapshots' debt is paid, if no debt grows.
func (s *turns) snapshotRest() int64 {
	return (s.snapshots.debt + min(s.snapshots.debt, s.reads.debt) + debtUnits - 1) / debtUnits
}
