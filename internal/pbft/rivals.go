package pbft

import (
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// This file keeps the primary from losing a request that a backup has handed over [I9].
//
// A client can sign several requests with one number. They are "rivals", and a pool holds only one of them. A
// backup times its own until any of them is ordered, so the primary must not wait with another instead. Nor can
// it count on a copy: a backup sends none if the primary has ever announced the request.
//
//  1. A request that is handed over displaces a rival that the primary cannot propose.
//  2. It inherits the rival's claim to be ordered without vouchers (rule 4 in shares.go), or a series of
//     rivals could put that off for ever.
//  3. A request that was handed over and is kept out by a rival is "set aside": its offer stays, and goes on
//     collecting vouchers. It returns if it gets enough and the rival does not, or if the rival cannot execute.
//  4. The primary takes a request that is handed over without a copy from its store, or else fetches it.
//
// For example, backup 3 relays A, which exceeds its client's share at the primary. A faulty backup displaces it
// with B. Then backups 2 and 3 vouch for A, and begin to time it. The primary takes A back, and proposes it.

// displaces reports whether a request from a peer takes the place of one with its number (rule 1).
// One that was only fetched for its announcement does not.
func (r *Replica) displaces(from int, q *message.Request, rival *entry) bool {
	f := q.Frame()
	if f.Digest() == rival.request.Frame().Digest() || !r.isStuck(rival) {
		return false
	}
	x := r.offers.byDigest[f.Digest()]
	return (x == nil || x.overdue != 0 || r.isUnasked(from, q)) && r.judgeNow(q) == Admissible && r.pool.admits(q, from, r.isPrimary())
}

// isUnasked reports whether the primary cannot have fetched a request from a peer, which has therefore handed it over.
func (r *Replica) isUnasked(from int, q *message.Request) bool {
	return r.isPrimary() && !r.offers.holders(q.Frame().Digest()).Has(from)
}

// isStuck reports whether a pending request cannot be proposed at the end of this round.
func (r *Replica) isStuck(e *entry) bool {
	if !r.isPrimary() || !r.offers.enabled {
		return e.waiting
	}
	return e.waiting && (!e.excess || r.vouchers(e) < r.n.Weak()) || r.isUnfit(e)
}

// isUnfit reports whether a request has become inadmissible before it was proposed. Its rivals need not have.
func (r *Replica) isUnfit(e *entry) bool {
	return !e.proposed && e.fit != r.exec.ordered+1 && r.judgeNow(e.request) != Admissible
}

// succeed applies rules 2 and 3 to a request that has displaced its rival, which may be nil.
func (r *Replica) succeed(e, rival *entry) {
	if rival == nil || !r.isPrimary() {
		return
	}
	e.by |= rival.by
	if e.excess && rival.excess {
		e.arrived = rival.arrived
	}
	r.setAside(rival.request, rival.sentBy, e)
}

// setAside applies rule 3 to a request that some peers have handed over. Its offer counts against one of them [I7],
// apart from that peer's announcements, because a client can make any peer announce as many requests as it likes.
func (r *Replica) setAside(q *message.Request, by quorum.Set, rival *entry) {
	o, f := &r.offers, q.Frame()
	for id := range int(r.n) {
		account := int(r.n) + id
		if !o.enabled || !by.Has(id) || o.unheld[account] == maxOffers {
			continue
		}
		x := o.byDigest[f.Digest()]
		if x == nil {
			x = &offer{digest: f.Digest(), since: r.now}
			o.insert(x)
		} else if x.entry == nil {
			o.unheld[x.account]--
		}
		o.unheld[account]++
		x.entry, x.account, x.size, x.client = nil, account, len(f.Raw()), q.Client
		x.holders &^= 1 << r.self
		x.overdue, x.rival, x.refused = x.overdue|by, rival, true
		return
	}
}

// reviewSetAside brings a request back if rule 3 says so, and reports whether its offer is still needed.
func (r *Replica) reviewSetAside(x *offer) bool {
	e := r.pool.find(x.rival.request)
	if !r.isPrimary() || e == nil && x.rival.proposed {
		return false
	}
	if e != nil {
		x.rival = e
		if vouched := x.holders.Len() >= r.n.Weak(); !r.isUnfit(e) && (!vouched || !r.isStuck(e)) {
			return true
		}
	}
	x.rival, x.refused, x.next = nil, x.holders == 0, r.now+headStart
	for id := range int(r.n) {
		if x.overdue.Has(id) && !r.takeBack(id, x.digest) {
			r.fetchFrom(id, x.digest)
		}
	}
	return true
}

// onOverdue applies rule 4. A copy may be right behind the announcement, so it gets a tick to show itself,
// and a large one a few more. That needs an offer, and is pointless if a copy has come already and was refused.
func (r *Replica) onOverdue(from int, claim message.Holding) {
	if x := r.offers.byDigest[claim.Digest]; x != nil && x.entry == nil && r.store.Request(claim.Digest) != nil {
		x.overdue.Add(from) // or it would pass for a fetched one
	}
	stored := r.takeBack(from, claim.Digest)
	x := r.offerOf(from, claim)
	switch {
	case stored:
		r.proposePromptly()
	case x == nil || x.entry != nil || x.refused:
		r.fetchFrom(from, claim.Digest)
	case !x.overdue.Has(from):
		x.owed.Add(from)
		x.owedAt = r.now
	}
	if x != nil {
		x.overdue.Add(from)
		x.refused = false // it may displace a rival now
	}
}

// takeBack treats a stored request that is not pending as a copy from a peer, and reports whether it is stored.
// The primary may have displaced it, or recalled its place (loans.go).
func (r *Replica) takeBack(from int, d wire.Digest) bool {
	q := r.store.Request(d)
	if q == nil {
		return false
	}
	if e := r.pool.find(q); e == nil || e.request.Frame().Digest() != d {
		r.onRequest(from, q)
	}
	return true
}

// fetchOwed asks for the copies that have not followed their announcements. Unlike pull, it waits
// only for the bytes of the backup, because the client could trickle some.
func (r *Replica) fetchOwed(x *offer) {
	if x.owed == 0 || r.now < x.owedAt+min(1+message.Ticks(x.size/largeBytes), headStart) {
		return
	}
	for id, peer := range r.cfg.Members {
		if x.owed.Has(id) && !r.offers.from(peer).Expects(uint64(r.now), uint64(x.owedAt), x.size) {
			x.owed &^= 1 << id
			x.asked, x.since = peer, r.now
			r.fetchFrom(id, x.digest)
		}
	}
}
