package twophase

import (
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/machine"
)

// This file gives a distant writer of a contended key the time to read it and write it.
//
// An optimistic update reads a key, and then writes it in a transaction that compares its revision. If a nearby
// client writes that key more often than the distant one can make both trips, the distant one never succeeds. Its
// place in the queue (queue.go) does not help, because a place stops only parts. So from protocol 8 on:
//
//  1. A caller that has lost queues with ClaimTurn. When its turn comes, that is "exclusive" for the keys that it writes.
//  2. Ordinary writes to those keys then wait as for a lock, unless they come with the caller's ticket. Reads go on.
//  3. The exclusive turn ends with the caller's place, which is when it has written, or else after 1.5 s.
//  4. Its keys then "rest" until the writes that it has held up have run, and from then on for as long as it has
//     lasted, but for at most 1.5 s in all. No turn is exclusive meanwhile. If it has held up a write, the next
//     claimant waits for the end of the rest, because it would probably lose. Otherwise it gets an ordinary turn.
//  5. While another owner is at the head of the line for those keys, the last owner gets no exclusive turn for them.
//     It could otherwise win the race for the end of each rest, because the other is far away.
//
// The rest belongs to the keys and not to an owner, because gateways share a client key, and a hostile client
// may have many users. It leaves at least half of the time to clients that cannot claim a turn. A write that
// has waited for one turn passes the others, so turns on its different keys cannot hold it up one after another.
//
// For example, a caller gets an exclusive turn for k at 0 ms. A put of k arrives at 20 ms and waits. The caller
// writes at 140 ms, the put returns and runs at 200 ms, and the next exclusive turn for k can begin at 340 ms.
//
// Like a place, an exclusive turn affects only fairness: the caller's write still compares revisions. So nothing
// is lost if a split leaves the turn with the parent, or if a range delete passes it.

// Times are milliseconds.
const (
	// ExclusiveTime bounds an exclusive turn. It allows for a read and a write with round trips of 300 ms.
	ExclusiveTime = 1500

	maxRest = ExclusiveTime

	maxExclusiveTurns = 128 // with maxQueuedKeys; an owner gets half of each
	maxHeldWrites     = 32  // that one turn keeps track of
)

// exclusiveTurn is one that is running, or whose keys rest.
type exclusiveTurn struct {
	Caller
	keys         footprint // all are written
	began, ended int64     // the clocks; ended is 0 while it runs
	returned     int64     // the clocks when a write that it had held up last ran, or 0
	// held names the writes that it has held up and that have yet to run, oldest first. Once it has
	// maxHeldWrites it stays as it is and stands for all writes, so that the keys rest for maxRest.
	held []uint64
}

func (x *exclusiveTurn) Code(c *codec.Coder) {
	codec.Numbers(c, &x.Owner)
	codec.Numbers(c, &x.Ticket)
	codec.Numbers(c, &x.began, &x.ended, &x.returned)
	x.keys.Code(c)
	codec.List(c, &x.held, maxHeldWrites, codec.Number)
}

func (x *exclusiveTurn) running() bool { return x.ended == 0 }

// rest returns how long its keys rest after its end.
func (x *exclusiveTurn) rest() int64 {
	if len(x.held) > 0 {
		return maxRest
	}
	return min(max(x.returned-x.ended, 0)+max(x.ended-x.began, 0), maxRest)
}

// contested reports whether others write its keys, or may be about to.
func (x *exclusiveTurn) contested() bool { return x.running() || len(x.held) > 0 || x.returned != 0 }

// mayHaveHeld reports whether the write with a name may have waited for it.
func (x *exclusiveTurn) mayHaveHeld(name uint64) bool {
	return len(x.held) == maxHeldWrites || slices.Contains(x.held, name)
}

func (l *Ledger) rested(x *exclusiveTurn) bool { return !x.running() && l.elapsed(x.ended, x.rest()) }

// awaitedByOthers reports whether another owner is at the head of the line to write one of a turn's keys.
func (l *Ledger) awaitedByOthers(x *exclusiveTurn) bool {
	return slices.ContainsFunc(l.queue.places, func(p place) bool {
		if p.first == 0 || p.Owner == x.Owner {
			return false
		}
		machine.Pay(l.Rows, len(x.keys))
		return p.keys.writesTo(x.keys)
	})
}

// expireExclusiveTurns ends those whose time is up, and drops those whose keys have rested, unless step 5 needs them.
func (l *Ledger) expireExclusiveTurns() {
	q := l.queue
	for i := range q.exclusive {
		x := &q.exclusive[i]
		setBack := l.Present < x.began-ExclusiveTime
		if x.running() && (setBack || l.Present >= x.began+ExclusiveTime) {
			x.ended = min(x.began+ExclusiveTime, l.Present)
		}
	}
	q.exclusive = slices.DeleteFunc(q.exclusive, func(x exclusiveTurn) bool { return l.rested(&x) && !l.awaitedByOthers(&x) })
}

// ClaimTurn is Queue for a caller that has lost to other writers. Its turn is exclusive unless its keys rest, they
// are kept for another owner, or the queue is full. A repeated call does not prolong that.
func (l *Ledger) ClaimTurn(c Caller, keys []Key) (turn bool, ahead int) {
	turn, ahead = l.takePlace(c, keys)
	q := l.openQueue()
	at := q.index(c)
	if !turn || at < 0 {
		return turn, ahead
	}
	claim := exclusiveTurn{Caller: c, began: l.Present}
	claim.keys = slices.DeleteFunc(slices.Clone(q.places[at].keys), func(key uint64) bool { return key&1 == 0 })
	free := true
	for _, x := range q.exclusive {
		machine.Pay(l.Rows, len(x.keys))
		if !x.keys.excludes(claim.keys) {
			continue
		}
		if l.rested(&x) {
			free = free && x.Owner != c.Owner
			continue
		}
		own := x.Caller == c && x.running()
		if x.contested() && !own {
			if p := &q.places[at]; !l.elapsed(p.joined, ExclusiveTime+maxRest) {
				p.first = l.Present // so that the place outlasts the rest
			}
			l.Counts.Waits++
			return false, ahead
		}
		free = false
	}
	if free && len(claim.keys) > 0 && q.fitsExclusiveTurn(&claim) {
		q.exclusive = slices.DeleteFunc(q.exclusive, func(x exclusiveTurn) bool { return x.keys.excludes(claim.keys) })
		q.exclusive = append(q.exclusive, claim)
	}
	return true, ahead
}

func (q *queue) fitsExclusiveTurn(claim *exclusiveTurn) bool {
	turns, keys := 1, len(claim.keys)
	ownTurns, ownKeys := turns, keys
	for _, x := range q.exclusive {
		turns, keys = turns+1, keys+len(x.keys)
		if x.Owner == claim.Owner {
			ownTurns, ownKeys = ownTurns+1, ownKeys+len(x.keys)
		}
	}
	return turns <= maxExclusiveTurns && ownTurns <= maxExclusiveTurns/2 && keys <= maxQueuedKeys && ownKeys <= maxQueuedKeys/2
}

func (q *queue) endExclusiveTurn(c Caller, now int64) {
	for i := range q.exclusive {
		if x := &q.exclusive[i]; x.Caller == c && x.running() {
			x.ended = now
		}
	}
}

// HasExclusiveTurns reports whether AdmitWrite has anything to check. l may be nil.
func (l *Ledger) HasExclusiveTurns() bool {
	if l == nil || l.Send == nil { // an unordered read writes nothing
		return false
	}
	return l.exclusive || l.queue != nil && len(l.queue.exclusive) > 0
}

// writeName is the same when a write is sent again. It is a hash, so that no other owner can pose as that write.
func writeName(o Owner, keys footprint) uint64 {
	return shortHash(binary.BigEndian.AppendUint64(codec.Encode(&keys), uint64(o)))
}

// AdmitWrite reports whether an ordinary operation that Admit has let pass may run despite the exclusive turns.
// The caller's ticket is 0 unless the operation came with one.
func (l *Ledger) AdmitWrite(c Caller, claims []Claim) bool {
	keys := footprintOf(slices.DeleteFunc(singleKeys(claims), func(k Key) bool { return !k.Write }))
	if len(keys) == 0 {
		return true
	}
	name, q := writeName(c.Owner, keys), l.openQueue()
	var blocker *exclusiveTurn
	served := false
	for i := range q.exclusive {
		x := &q.exclusive[i]
		machine.Pay(l.Rows, min(len(x.keys), len(keys)))
		switch {
		case !x.keys.excludes(keys):
		case !x.running():
			served = served || x.mayHaveHeld(name)
		case x.Caller != c && blocker == nil:
			blocker = x
		}
	}
	if blocker != nil && !served {
		if !blocker.mayHaveHeld(name) {
			blocker.held = append(blocker.held, name)
		}
		l.waited = true
		return false
	}
	for i := range q.exclusive {
		x := &q.exclusive[i]
		if at := slices.Index(x.held, name); at >= 0 && !x.running() && len(x.held) < maxHeldWrites {
			x.held = slices.Delete(x.held, at, at+1)
			x.returned = l.Present
		}
	}
	return true
}
