package twophase

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/machine"
)

// This file is a keyspace's waiting line for contended keys.
//
// A transaction across keyspaces has one "part" in each of them, which locks its keys. A part that meets a lock
// is refused at once, which rules out deadlock, and its client tries again. With nothing more, whoever happens
// to retry first would win, and a slow or distant client could starve on a hot key. The queue serves callers
// roughly in order of arrival instead:
//
//  1. After a conflict, the client calls Queue with its keys and a ticket, a number that stays the same across
//     its attempts. That normally takes a "place", which the client renews by calling again.
//  2. Queue reports the caller's "turn" once no conflicting place is ahead and the keys are unlocked.
//  3. Meanwhile OutOfTurn refuses the parts of callers that have a conflicting place ahead of them.
//  4. The caller sends its part, and Prepare removes its place.
//
// A place is not a lock, so the queue affects fairness but never atomicity. Clients may crash or be hostile, so
// no place can hold the others up for long. Each place has an "owner", which is a client key with a user.
//
// A place expires 2 s after its last renewal, or after 3 s at the head of the line. If it expires at the head,
// its owner comes last for those keys for 2 s (penalty.go). A writer that has queued for 2 s overtakes the
// places of other owners. If only their readers are in its way, it overtakes those after 750 ms. In addition,
// bar.go holds back users who may only read a key that writers wait for.
//
// For example, A holds the lock on k, and B and then C queue for it. B is told that no place is ahead, and C
// that one is. When A commits, a part from C is still refused, while B's next call reports its turn. If B has
// crashed, its place expires and C is next.
//
// There are two exceptions to the steps. Queue gives no place if the keyspace has had no part lately, if the
// queue is full, or if a key's lock seems stuck. And a writer without a ticket cannot queue, so OutOfTurn lets
// it pass a place until that has been at the head for 250 ms.
//
// A place does not stop ordinary writes, unless its turn is exclusive (exclusive.go).
//
// The comments below say "the clocks" for Env.Present, the time of the current batch.
//
// See docs/internals/protocol/transactions.md.

// Times are milliseconds.
const (
	// PlaceTime is how long a place in the queue lasts after its last request.
	PlaceTime = 2000
	// TurnTime is how long a place may be the first for its keys.
	TurnTime = 3000

	foreignWait = 2000 // after which a writer passes the places of other owners, whatever they do
	readerWait  = 750  // for which readers of other owners may keep the next writer waiting
	passTime    = 250  // for which the first place lets writers pass that cannot queue

	maxPlaces, maxOwnerPlaces = 256, 128
	maxQueuedKeys             = 4096 // of all places, which bounds the row that each request rewrites
)

// Owner stands for a client key and a user.
type Owner uint64

// OwnerOf returns the Owner of what a client key does for a user, whose name may be empty.
func OwnerOf(client [32]byte, user string) Owner { return Owner(shortHash(append(client[:], user...))) }

// Caller identifies all attempts of one transaction.
type Caller struct {
	Owner  Owner
	Ticket uint64 // 0: its client does not know the queue
}

// place is the entry of a Caller that waits for keys. It holds no lock, and only makes the keyspace refuse
// other parts, so the outcome of a prepared transaction never depends on it.
type place struct {
	Caller
	keys, readOnly       footprint
	joined, asked, first int64 // the clocks at its first and last request, and since when nobody is ahead, or 0
	next                 int64 // since when it waits only for readers of other owners, or 0
}

// onlyReads reports whether a place belongs to another owner than w, and writes none of its keys.
func (p *place) onlyReads(w *place) bool { return p.Owner != w.Owner && !p.keys.writesTo(w.keys) }

// queue decides who gets contended keys next. It is a row of its own, which reads do not load.
type queue struct {
	places    []place   // oldest first; at most maxPlaces
	penalties []penalty // oldest first; at most maxPenalties
	bar       bar
	exclusive []exclusiveTurn // oldest first; at most maxExclusiveTurns
}

func (q *queue) Code(c *codec.Coder) {
	codec.List(c, &q.places, maxPlaces, func(p *place, c *codec.Coder) {
		codec.Numbers(c, &p.Owner)
		codec.Numbers(c, &p.Ticket)
		codec.Numbers(c, &p.joined, &p.asked, &p.first, &p.next)
		p.keys.Code(c)
		p.readOnly.Code(c)
	})
	codec.List(c, &q.penalties, maxPenalties, (*penalty).Code)
	q.bar.Code(c)
	if c.Optional(len(q.exclusive) > 0) {
		codec.List(c, &q.exclusive, maxExclusiveTurns, (*exclusiveTurn).Code)
	}
}

func (q *queue) index(c Caller) int {
	return slices.IndexFunc(q.places, func(p place) bool { return p.Caller == c })
}

// fits reports whether there is room for a place, in addition to the others.
func (q *queue) fits(p *place) bool {
	places, keys, own, ownKeys := 1, len(p.keys), 1, len(p.keys)
	for _, other := range q.places {
		if other.Caller == p.Caller {
			continue
		}
		places, keys = places+1, keys+len(other.keys)
		if other.Owner == p.Owner {
			own, ownKeys = own+1, ownKeys+len(other.keys)
		}
	}
	return places <= maxPlaces && own <= maxOwnerPlaces && keys <= maxQueuedKeys && ownKeys <= maxQueuedKeys/2
}

// hasQueue reports whether there may be places, penalties, exclusive turns or a bar.
func (l *Ledger) hasQueue() bool { return l.queued || l.queue != nil }

// openQueue returns the queue without what has expired.
func (l *Ledger) openQueue() *queue {
	if l.queue != nil {
		return l.queue
	}
	q := new(queue)
	l.queue = q
	if raw, ok := l.Rows.Get([]byte{rowQueue}); ok {
		codec.MustDecode(raw, q)
	}
	if cycle := l.Present / barCycle; q.bar.cycle != cycle {
		q.bar = bar{cycle: cycle}
	}
	q.penalties = slices.DeleteFunc(q.penalties, func(p penalty) bool { return l.elapsed(p.began, penaltyTime) })
	var abandoned []place
	q.places = slices.DeleteFunc(q.places, func(p place) bool {
		lapsed := l.elapsed(p.asked, PlaceTime) || p.first != 0 && l.elapsed(p.first, TurnTime)
		if lapsed && p.first != 0 {
			abandoned = append(abandoned, p)
		}
		return lapsed
	})
	for _, p := range abandoned {
		l.penalizeTurn(p)
	}
	l.expireExclusiveTurns()
	return q
}

func (l *Ledger) saveQueue() {
	q := l.queue
	if q == nil {
		return
	}
	l.penalized, l.exclusive = len(q.penalties) > 0, len(q.exclusive) > 0
	l.queued = l.penalized || l.exclusive || len(q.places)+len(q.bar.keys) > 0
	if !l.queued {
		l.Rows.Delete([]byte{rowQueue})
		return
	}
	l.Rows.Set([]byte{rowQueue}, codec.Encode(q))
	l.expireBy(l.Time + penaltyTime)
}

// placeOf returns a caller's place with the keys that it wants now, and its index. That is -1 for a new one.
func (l *Ledger) placeOf(c Caller, keys []Key) (p place, at int) {
	q := l.openQueue()
	p, at = place{Caller: c, joined: l.Present}, q.index(c)
	if at >= 0 {
		p = q.places[at]
	}
	p.keys, p.readOnly, p.asked = footprintOf(keys), readOnlyOf(keys), l.Present
	return p, at
}

// ahead returns the places that must be served before one.
func (l *Ledger) ahead(p *place) (list []place) {
	earlier := true
	for _, other := range l.openQueue().places {
		machine.Pay(l.Rows, len(other.keys))
		if other.Caller == p.Caller {
			earlier = false
		} else if other.keys.excludes(p.keys) && (earlier && !l.passes(p, &other) || l.displaces(&other, p)) && !l.yields(&other, true) {
			list = append(list, other)
		}
	}
	return list
}

// passes reports whether p has waited long enough to overtake an earlier place.
func (l *Ledger) passes(p, earlier *place) bool {
	return l.displaces(p, earlier) || p.Owner != earlier.Owner && l.elapsed(p.joined, foreignWait) && p.keys.writesTo(earlier.keys)
}

// displaces reports whether a writer comes before a reader, wherever their places are. A user who may only read
// could otherwise take many places in advance, and keep a key read-locked with one after another.
func (l *Ledger) displaces(writer, reader *place) bool {
	return writer.next != 0 && l.elapsed(writer.next, readerWait) && reader.onlyReads(writer)
}

// awaitsWriter reports whether a place waits for anything but read locks and the readers of other owners.
func (l *Ledger) awaitsWriter(p *place, ahead []place, keys []Key) bool {
	return slices.ContainsFunc(ahead, func(other place) bool { return !other.onlyReads(p) }) ||
		slices.ContainsFunc(keys, func(k Key) bool { return l.readLock(true, k.Name).holders > 0 })
}

// Queue takes or renews a place. It reports whether the keys are free and kept for the caller's
// next part, and otherwise how many places are ahead.
func (l *Ledger) Queue(c Caller, keys []Key) (turn bool, ahead int) {
	// If no part has come lately, a place would stop nobody but the callers of ClaimTurn.
	if !l.Locked() && (l.Claims || !l.hasQueue()) && l.elapsed(l.reviewed, TurnTime) {
		return !l.conflicts(keys), 0
	}
	return l.takePlace(c, keys)
}

func (l *Ledger) takePlace(c Caller, keys []Key) (turn bool, ahead int) {
	p, at := l.placeOf(c, keys)
	q := l.openQueue()
	if l.barred(&p) {
		p.first = 0 // it has not abandoned its turn
	} else {
		q.want(c.Owner, p.keys, l.Present)
	}
	l.urgeBlockers(keys)
	before := l.ahead(&p)
	if l.awaitsWriter(&p, before, keys) {
		p.next = 0
	} else if p.next == 0 {
		p.next = l.Present
	}
	ahead = len(before)
	first := ahead == 0 && !l.yields(&p, true)
	if first && p.first == 0 {
		p.first = l.Present
	}
	p.keys, p.readOnly = p.keys.stored(), p.readOnly.stored()
	switch {
	case !q.fits(&p) || l.stuck(keys):
		l.Leave(c)
	case at < 0:
		q.places = append(q.places, p)
	default:
		q.places[at] = p
	}
	turn = first && !l.conflicts(keys)
	if !turn {
		l.Counts.Waits++
	}
	return turn, ahead
}

// stuck reports whether one of the keys has been locked for so long that its holder probably waits for a group
// without a quorum. The caller then gets no place, which would only block its other keys for nothing.
func (l *Ledger) stuck(keys []Key) bool {
	return slices.ContainsFunc(keys, func(k Key) bool {
		list := l.blockers(k)
		return len(list) > 0 && l.elapsed(list[0].since, Patience+overdueAfter)
	})
}

// Leave gives up a caller's place and its exclusive turn, if it has them.
func (l *Ledger) Leave(c Caller) {
	if l.hasQueue() {
		q := l.openQueue()
		q.places = slices.DeleteFunc(q.places, func(p place) bool { return p.Caller == c })
		q.endExclusiveTurn(c, l.Present)
	}
}

// OutOfTurn reports whether a part must be refused because others come first. Call it after Refuses has
// accepted the part.
func (l *Ledger) OutOfTurn(c Caller, keys []Key) bool {
	if !l.hasQueue() {
		return false
	}
	p, at := l.placeOf(c, keys)
	if !l.barred(&p) {
		l.openQueue().contest(c.Owner, p.keys, l.Present)
	}
	ahead := l.ahead(&p)
	if c.Ticket == 0 && slices.ContainsFunc(keys, func(k Key) bool { return k.Write }) { // a writer that cannot queue would starve
		ahead = slices.DeleteFunc(ahead, func(other place) bool {
			return other.first == 0 || !l.elapsed(other.first, passTime) || other.onlyReads(&p)
		})
	}
	refused := len(ahead) > 0 || l.yields(&p, at >= 0)
	if refused {
		l.Counts.Conflicts++
	}
	return refused
}
