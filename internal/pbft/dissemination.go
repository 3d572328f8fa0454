package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Arriving says that bytes have come of a frame that has been arriving for Took ticks.
// It lets the replica tell a slow link from a silent sender.
type Arriving struct {
	From   int            // replica, or FromClient
	Client auth.PublicKey // then its key
	Took   message.Ticks
}

func (Arriving) input() {}

// EnableAnnouncements has the replica announce large requests, and wait with them until a
// quorum holds them. Every correct member must run a build that knows KindHave. It also
// turns on the other rules for slow links, such as the pacing of retransmissions.
func (r *Replica) EnableAnnouncements() {
	r.offers.enabled, r.pacer.enabled, r.pool.quota.forPeers = true, true, true
}

func (r *Replica) onArriving(in Arriving) {
	if in.From >= 0 {
		in.Client = r.cfg.Members[in.From]
	}
	r.offers.observe(in.Client, r.now, in.Took)
}

// noteLateness learns from a request that arrives after it was announced or asked for. A
// short frame arrives whole, so only this shows that it has waited in a queue.
func (r *Replica) noteLateness(from int, q *message.Request) {
	digest, sender := q.Frame().Digest(), q.Client
	since, asked := r.store.Asked(message.KindRequest, digest, from)
	if x := r.offers.byDigest[digest]; !asked && x != nil && x.entry == nil {
		since, asked = x.since, from < 0 || x.asked == r.cfg.Members[from]
	}
	if from >= 0 {
		sender = r.cfg.Members[from]
	}
	if asked && r.offers.enabled && r.now >= since+lateTicks {
		r.offers.observeSender(sender, r.now, r.now-since)
	}
}

// offerRequest announces a request that has become pending, if it is large or others wait for it.
// The primary also does so if peers have lately had to fetch this client's requests, and sending
// them to all itself would load its link. It does send a few, which saves them a round trip.
// That includes all renewals: they are short, and one late host would have a whole fleet's announced.
// An urgent request does not wait for holders: a batch wants it, or a backup is timing it.
func (r *Replica) offerRequest(e *entry, urgent bool) {
	f := e.request.Frame()
	late := false
	if r.isPrimary() && r.offers.enabled && r.pool.late[e.request.Client] && !e.renewal {
		late = r.now < r.offers.pushedBy
		r.offers.notePush(r.now, int(r.n-1)*len(f.Raw()))
	}
	e.waiting = !urgent && (late || r.offers.mustWait(r.now, len(f.Raw())) || r.offers.holders(f.Digest()).Has(r.cfg.Primary(r.view)))
	if e.waiting || r.offers.byDigest[f.Digest()] != nil {
		x := r.offers.hold(e, r.now)
		r.announce(x)
		r.judgeOffer(x)
	}
}

func (r *Replica) announce(x *offer) {
	x.holders.Add(r.self)
	x.next, r.offers.news = r.now+r.p.ViewTimeout/2, append(r.offers.news, x)
}

func (r *Replica) sendHave(to int, h message.Have, offers ...*offer) {
	for part := range slices.Chunk(offers, message.MaxFetch) {
		h.Requests = nil
		for _, x := range part {
			h.Requests = append(h.Requests, message.Holding{Digest: x.digest, Size: x.size, Client: x.client})
		}
		r.eager(to, wire.Encode(message.Header(r.cfg, message.KindHave, r.self), message.Encode(&h)))
	}
}

// flushOffers announces the requests of a round in one message.
func (r *Replica) flushOffers() {
	r.sendHave(message.ToAll, message.Have{}, r.offers.news...)
	clear(r.offers.news)
	r.offers.news = r.offers.news[:0]
}

// onHave notes what a peer holds, and answers with what is held here too.
func (r *Replica) onHave(from int, h *message.Have) {
	if !r.offers.enabled { // an answer could reach a member that calls it malformed
		return
	}
	r.monitor.period.announced = true
	var answers []*offer
	for _, claim := range h.Requests {
		if h.Overdue && r.isPrimary() {
			r.onOverdue(from, claim)
		}
		x := r.offerOf(from, claim)
		if x == nil {
			continue
		}
		if x.holders.Add(from); x.rival != nil {
			r.reviewSetAside(x) // an offer that is not needed ends at the next tick
		}
		if x.entry == nil {
			continue
		}
		if e := x.entry; !x.holders.Has(r.self) && !e.excess {
			// The primary waits for a quorum, which it may do unless it says so late.
			e.waiting = from == r.cfg.Primary(r.view) && !e.proposed && !e.postponed && r.now <= e.arrived+headStart
			r.announce(x)
		} else if h.Ask && !e.excess {
			answers = append(answers, x)
		}
		r.judgeOffer(x)
	}
	r.sendHave(from, message.Have{}, answers...)
}

// offerOf returns the offer that a claim is about, or nil if the request needs none.
func (r *Replica) offerOf(from int, claim message.Holding) *offer {
	q := r.store.Request(claim.Digest)
	if q == nil {
		return r.offers.hear(from, claim, r.now)
	}
	if e := r.pool.find(q); e != nil && e.request.Frame().Digest() == claim.Digest {
		return r.offers.hold(e, r.now)
	}
	if x := r.offers.byDigest[claim.Digest]; x != nil && x.rival != nil {
		return x
	}
	return nil
}

// judgeOffer releases a request for ordering once a quorum holds it. A backup starts its
// timer only when the primary holds it too, or should have got it by now: a primary
// cannot censor by denying that. Only the bytes of the request's own client earn the primary
// time, or an accomplice could trickle some. No request waits for ever, whatever was lost or refused.
func (r *Replica) judgeOffer(x *offer) {
	if x.overdue != 0 {
		x.entry.by, x.entry.sentBy = x.entry.by|x.overdue, x.entry.sentBy|x.overdue
		r.pool.release(x.entry, r.now)
	}
	if !x.entry.waiting || x.entry.excess {
		return
	}
	x.skew = max(x.skew, message.Ticks(r.offers.from(x.client).Skew(uint64(r.now), x.size)))
	if x.quorumAt == 0 && x.holders.Len() >= r.n.Quorum() {
		if x.quorumAt = max(r.now, 1); x.client == r.cfg.Members[r.self] { // its own copy crossed no link
			x.skew = 2 * (r.now - x.since)
		}
	}
	if x.quorumAt != 0 && (x.holders.Has(r.cfg.Primary(r.view)) || r.now >= x.quorumAt+x.skew) ||
		r.now >= x.since+message.Ticks(flow.Longest(x.size))+2*r.monitor.timeout {
		r.pool.release(x.entry, r.now)
	}
}

// offersDue repeats announcements with back-off, and fetches the requests that others hold
// and that have stopped arriving from their client.
func (r *Replica) offersDue() {
	r.offers.expireSenders(r.now)
	for _, x := range r.offers.order { // before retain, because a request that returns adds offers
		if x.rival != nil && !r.reviewSetAside(x) {
			x.rival, x.refused, x.owed, x.next = nil, true, 0, 0
		}
	}
	var again []*offer
	r.offers.retain(func(x *offer) bool {
		switch {
		case x.rival != nil:
			return true
		case x.entry == nil:
			r.fetchOwed(x)
			return r.store.Request(x.digest) == nil && r.pull(x)
		case x.entry.gone:
			return false
		}
		if r.judgeOffer(x); r.now >= x.next && r.awaitsHolders(x.entry) {
			x.tries++
			x.next, again = r.now+min(r.p.ViewTimeout/2<<min(x.tries, 5), r.p.StatusMax), append(again, x)
		}
		return true
	})
	r.sendHave(message.ToAll, message.Have{Ask: true}, again...)
}

// pull asks a holder for a request when that is due, and reports false once it gives up.
func (r *Replica) pull(x *offer) bool {
	if r.now < x.next || r.offers.onItsWay(x.digest, r.now) {
		return true
	}
	if x.refused || x.tries >= pullTries*int(r.n) {
		return false
	}
	if r.store.Wants(message.KindRequest, x.digest) { // a slot names it, and fetchDue asks
		return true
	}
	source := x.source(r.self, r.cfg.Primary(r.view), r.n)
	x.asked = r.cfg.Members[source]
	r.fetchFrom(source, x.digest)
	x.tries++
	x.since, x.next = r.now, r.now+r.pacer.distance+min(2*r.p.StatusMin<<min(x.tries, 5), r.p.StatusMax)
	return true
}

func (r *Replica) fetchFrom(peer int, d wire.Digest) {
	r.eager(peer, wire.Encode(message.Header(r.cfg, message.KindFetch, r.self), message.Encode(&message.Fetch{Digests: []wire.Digest{d}})))
}

// stillArriving reports whether a fetch should wait, because the content may be on its
// way: from the replica that was asked at some tick, or else from its client since it was missed. A group that
// needs this replica does not wait long for a client, which could trickle its bytes.
func (r *Replica) stillArriving(kind message.Kind, digest wire.Digest, asked int, at message.Ticks) bool {
	if asked >= 0 {
		return r.now < at+max(r.pacer.usualRoundTrip(r.now), r.pacer.distance+r.p.StatusMin) || r.offers.from(r.cfg.Members[asked]).Expects(uint64(r.now), uint64(at), fetchedBytes)
	}
	queued := r.queueingTime() / 8
	if kind == message.KindRequest && r.busy { // the frames of clients wait longer in the inbox than those of replicas
		queued = r.queueingTime() / 2
	}
	if kind != message.KindViewChange && r.now < at+queued {
		return true
	}
	if kind != message.KindRequest || !r.offers.onItsWay(digest, r.now) {
		return false
	}
	s := r.openSlot()
	if s == nil || r.outpaced() {
		return true
	}
	patience := r.p.ViewTimeout / 2
	if s.committed {
		patience *= 2 // for the others' statuses to come
	}
	return r.now < s.arrived+patience
}

// handOver gives a pending request to replicas that are not known to hold it. The
// primary, if it holds it, is only told that it is overdue.
func (r *Replica) handOver(q *message.Request, to int, send func(to int, f *wire.Frame)) {
	x := r.offers.byDigest[q.Frame().Digest()]
	if x == nil {
		send(to, q.Frame())
		return
	}
	for id := range int(r.n) {
		if id == r.self || to != message.ToAll && to != id {
			continue
		}
		if !x.holders.Has(id) || id == r.cfg.Primary(r.view) {
			r.sendHave(id, message.Have{Overdue: true}, x)
		}
		if !x.holders.Has(id) {
			send(id, q.Frame())
		}
	}
	if r.active { // the primary may have refused the earlier copies, and must be able to fetch another
		r.pacer.forget(r.cfg.Primary(r.view), x.digest)
	}
}

// outpaced reports whether a quorum of other replicas has executed more than this one. The
// group then works without it, and f+1 correct replicas can show it what it lacks. No more
// than n−q replicas are outpaced at a time, so the others still judge the primary.
func (r *Replica) outpaced() bool {
	ahead := 0
	for id := range r.catchUp.peers {
		if id != r.self && r.catchUp.peers[id].executed > r.exec.ordered {
			ahead++
		}
	}
	return r.offers.enabled && ahead >= r.n.Quorum()
}

// Misses reports whether a slot names the request with this digest or a peer has announced
// it, and it is not held here.
func (r *Replica) Misses(digest wire.Digest) bool {
	x := r.offers.byDigest[digest]
	return r.store.Wants(message.KindRequest, digest) || x != nil && x.entry == nil && !x.refused
}

// Holds reports whether a request is pending here.
func (r *Replica) Holds(q *message.Request) bool { return r.pool.find(q) != nil }
