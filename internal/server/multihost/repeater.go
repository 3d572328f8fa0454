package multihost

import (
	"math/bits"

	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/pbft"
)

const (
	repeatPeriod = second / 4 // between two passes over a replica's open transactions
	repeatStep   = 2048       // notices after which a pass goes on at the next tick

	firstRepeat   = 10   // times noticePace.interval after a transaction began to wait
	firstOverdue  = 250  // ms after its deadline or its urging, when absence begins to mean something
	longestRepeat = 2000 // ms
)

// repeater finds the notices that have had no effect. It derives them from the rows, and their
// back-off from their age, so it has no state to lose in a crash or a move.
type repeater struct {
	next           timer
	cursor         string // the last keyspace of a pass that is under way, or empty
	found          bool   // that pass has met an open transaction
	began, earlier int64  // the clock when that pass began, and when the one before did
}

// wake has the rows looked at, unless that is planned.
func (x *repeater) wake(now pbft.Ticks) {
	if x.next.at() == never {
		x.next.by(now)
	}
}

// step goes on with a pass, or begins one.
func (x *repeater) step(p host.Plane, c *clock, wall int64, pace noticePace, repeat func(twophase.Notice)) {
	if x.cursor == "" {
		x.found, x.earlier, x.began = false, x.began, wall
	}
	x.next = timer{}
	first := min(int64(firstRepeat*pace.interval())*tickMillis, longestRepeat)
	for passed := 0; passed < repeatStep; {
		l := p.NextOpenLedger(x.cursor)
		if l == nil {
			if x.cursor = ""; x.found {
				x.next.by(c.now + repeatPeriod)
			}
			return
		}
		x.cursor, x.found = l.Keyspace, true
		for pending := range l.Pending {
			for _, notice := range pending.Notices {
				if passed++; x.due(notice, pending, first) {
					repeat(notice)
				}
			}
		}
	}
	x.next.by(c.now + 1)
}

// due reports whether one of the times at which a notice is repeated lies between the last two passes.
func (x *repeater) due(n twophase.Notice, p twophase.Pending, first int64) bool {
	crosses := func(start, first int64) bool { return repeats(x.earlier-start, first) != repeats(x.began-start, first) }
	switch {
	case x.began < p.Since-longestRepeat: // the clocks were set back
		return x.earlier/longestRepeat != x.began/longestRepeat
	case x.began > n.Deadline:
		return x.earlier <= n.Deadline || crosses(n.Deadline, firstOverdue)
	case p.Urged != 0:
		return crosses(p.Urged, firstOverdue)
	}
	return n.Kind != twophase.Ask && crosses(p.Since, first)
}

// repeats counts the repetitions up to an age. Their intervals double up to longestRepeat.
func repeats(age, first int64) int64 {
	age = max(age, 0)
	return int64(bits.Len64(uint64(min(age, longestRepeat)/first))) + age/longestRepeat
}
