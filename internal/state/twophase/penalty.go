package twophase

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

const (
	penaltyTime  = 2000 // ms; well below a client's usual timeout, because a slow link earns one too
	wantedFor    = 500  // ms after a use of its keys, for which a penalty has an effect
	maxPenalties = 32
)

// penalty makes an owner come last for the keys of a part or a turn that it has abandoned.
type penalty struct {
	owner Owner
	keys  footprint
	// The clocks when it began, when anybody last wanted the keys, and when another owner did.
	began, wanted, contested int64
}

func (p *penalty) Code(c *codec.Coder) {
	codec.Numbers(c, &p.owner)
	codec.Numbers(c, &p.began, &p.wanted, &p.contested)
	p.keys.Code(c)
}

func (q *queue) penalize(o Owner, keys footprint, now int64) {
	if len(q.penalties) == maxPenalties {
		q.penalties = q.penalties[1:]
	}
	q.penalties = append(q.penalties, penalty{owner: o, keys: keys.stored(), began: now, wanted: now})
}

// penalizePart follows the abort of a part that somebody has waited for. From protocol 7 on, the penalty leaves out
// the keys that the part has only read and no writer waits for. Many unrelated transactions can read one key, such
// as the version of a schema, and a gateway is the owner of them all.
func (l *Ledger) penalizePart(o Owner, keys []Key) {
	q := l.openQueue()
	if l.Targeted {
		keys = slices.DeleteFunc(slices.Clone(keys), func(k Key) bool {
			reserved := l.writers.waiting.covers(k.Name, l.Present) || l.writers.refused.covers(k.Name, l.Present)
			return !k.Write && !reserved && !q.awaitsWrite(shortHash(k.Name))
		})
	}
	q.penalize(o, footprintOf(keys), l.Present)
}

// penalizeTurn is penalizePart for a place that has expired at the head of the queue. It has held up only other places.
func (l *Ledger) penalizeTurn(p place) {
	if l.Targeted {
		p.keys = slices.DeleteFunc(p.keys, func(key uint64) bool { return key&1 == 0 && !l.queue.awaitsWrite(key) })
	}
	l.queue.penalize(p.Owner, p.keys, l.Present)
}

// awaitsWrite reports whether a place is for writing the key with a hash.
func (q *queue) awaitsWrite(hash uint64) bool {
	return slices.ContainsFunc(q.places, func(p place) bool { return p.keys.has(hash | 1) })
}

// contest notes that an owner uses keys, in the penalties of the others.
func (q *queue) contest(o Owner, keys footprint, now int64) {
	for i := range q.penalties {
		if p := &q.penalties[i]; p.owner != o && p.keys.excludes(keys) {
			p.wanted, p.contested = now, now
		}
	}
}

// want is contest for a request that takes no lock. That counts against its own owner too, who may
// be many callers behind one gateway.
func (q *queue) want(o Owner, keys footprint, now int64) {
	q.contest(o, keys, now)
	for i := range q.penalties {
		if p := &q.penalties[i]; p.owner == o && p.keys.excludes(keys) {
			p.wanted = now
		}
	}
}

// yields reports whether the bar or a penalty keeps a caller from its keys. One that has queued yields only
// to other owners.
func (l *Ledger) yields(to *place, queued bool) bool {
	return l.barred(to) || slices.ContainsFunc(l.openQueue().penalties, func(p penalty) bool {
		last := p.wanted
		if queued {
			last = p.contested
		}
		return p.owner == to.Owner && !l.elapsed(last, wantedFor) && p.keys.overlaps(to.keys)
	})
}

// Penalizes reports whether Want has anything to note. l may be nil.
func (l *Ledger) Penalizes() bool { return l != nil && l.penalized && l.Send != nil }

// Want notes the single keys of an ordinary operation, so that those who have abandoned them go on yielding.
func (l *Ledger) Want(o Owner, claims []Claim) {
	l.openQueue().want(o, footprintOf(singleKeys(claims)), l.Present)
}

// singleKeys leaves out the ranges among some claims.
func singleKeys(claims []Claim) (keys []Key) {
	for _, c := range claims {
		if c.single() {
			keys = append(keys, Key{Name: c.Lo, Write: c.Write})
		}
	}
	return keys
}
