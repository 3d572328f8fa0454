package multihost

import (
	"math/bits"

	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// This file retransmits the notices of two-phase commit: the votes and decisions that the keyspaces of a
// transaction send to each other.
//
// A notice is sent once when it becomes true. It can be lost on the network, in a crash, or because its
// keyspace has moved to another group. A participant never times out, so without retransmission one lost notice
// could keep keys locked for ever [I22]. A timer for each notice would itself be lost in a crash or a move, so
// the schedule is computed from the replicated records instead:
//
//  1. While any transaction is open, a "pass" over all open records begins 250 ms after the last one ended.
//     Once a pass has looked at about 2,048 notices in one tick, it leaves the other keyspaces for the next
//     tick.
//  2. Each record says which notices it still has to send, and since when. That gives a fixed series of times,
//     whose intervals double up to 2 s.
//  3. A notice is repeated if one of those times lies between the start of the previous pass and of this one.
//  4. The series starts again, with a first interval of 250 ms, when the transaction is urged (somebody waits
//     for its locks) and when its deadline passes. A coordinator's request for a missing vote, the notice Ask,
//     is repeated only after one of these two events.
//
// For example, take a transaction that is not urged and whose deadline is far off. On a lightly loaded node, a
// vote without an answer is repeated about 1, 2, 4 and 6 s after its part was prepared. If the node restarts at
// 3 s, it knows of no previous pass, and repeats the vote at once. It then goes on at 4 and 6 s, because it
// reads the same record.

const (
	repeatPeriod = second / 4 // between two passes over a replica's open transactions
	repeatStep   = 2048       // notices after which a pass goes on at the next tick

	firstRepeat   = 10   // the first repetition comes after this many times noticePace.interval
	firstOverdue  = 250  // ms from a deadline or an urging to the first repetition of the new series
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

// wake schedules a pass for now, unless one is already scheduled.
func (x *repeater) wake(now message.Ticks) {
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
