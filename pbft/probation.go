package pbft

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft/internal/message"
	"github.com/tagma-db/tagma/wire"
)

// A client chooses what each replica gets, so it can put any primary on probation. These rules
// make sure that a correct primary then passes: it holds every request that a backup times, can
// propose it at once, and is not charged for what the client has kept from that backup [I9].

// onProbation reports whether this backup has the primary on probation. Groups without
// announcements keep the behaviour of their protocol version.
func (r *Replica) onProbation() bool { return r.monitor.period.probation && r.offers.enabled }

// chooseTimed decides which requests count in this tick's sample, and forwards more.
func (r *Replica) chooseTimed(unvoted Seq) {
	queued := r.primaryLacksRoom(unvoted) || r.awaitsSpreadRequests(r.log.peek(unvoted))
	for _, e := range r.pool.order {
		e.untimed = e.gone || e.waiting || e.forwarded == 0 || !r.seekVouchers(e) || queued && r.exec.ordered < e.due
		if e.untimed {
			e.turn = r.now
		}
	}
	r.forwardBatch(unvoted)
}

// forwardVouched forwards the requests that have just found their vouchers, so that this gains the primary no tick.
func (r *Replica) forwardVouched() {
	if p := &r.monitor.period; p.announced && r.onProbation() && r.canVote() && !r.isPrimary() {
		p.announced = false
		r.forwardBatch(^Seq(0))
	}
}

// forwardBatch forwards the requests that are in no slot below unvoted, until one batch of them is
// unexecuted. The clients get equal parts of it, or take turns. It takes only half of this backup's
// places at the primary, which may not have executed the batch before it yet.
func (r *Replica) forwardBatch(unvoted Seq) {
	count := max(min(r.p.BatchCount, r.p.ClientCount, r.pool.peerPlaces()/2), 1)
	part := max(count/max(len(r.pool.quota.each), 1), 1)
	var used usage
	var next []*entry
	seen := map[auth.PublicKey]int{}
	for _, e := range r.pool.order {
		switch client := e.request.Client; {
		case e.gone || e.waiting:
		case e.forwarded != 0:
			seen[client]++
			used = usage{used.count + 1, used.size + len(e.request.Frame().Raw())}
		case seen[client] < part && (!e.proposed || e.at >= unvoted):
			seen[client]++
			e.chosen = cmp.Or(e.chosen, r.now)
			if r.seekVouchers(e) {
				next = append(next, e)
			}
		}
	}
	slices.SortStableFunc(next, func(a, b *entry) int { return cmp.Compare(a.chosen, b.chosen) })
	for _, e := range next {
		used = usage{used.count + 1, used.size + len(e.request.Frame().Raw())}
		if used.count > count || used.count > 1 && used.size > min(r.p.BatchSize, r.p.ClientSize) {
			return
		}
		e.forwarded = r.now
		r.forward(e.request)
	}
}

// awaitsSpreadRequests reports whether a proposal lacks requests here, but only ones that a quorum has
// announced. The primary was right to propose them, even if a faulty holder now withholds its vote.
func (r *Replica) awaitsSpreadRequests(s *slot) (awaits bool) {
	if s == nil || s.proposal == nil {
		return false
	}
	b := r.store.Find(message.VoteOf(s.proposal).Digest)
	if b == nil {
		return false
	}
	for _, d := range b.Requests {
		if r.store.Request(d) == nil {
			if r.offers.holders(d).Len() < r.n.Quorum() {
				return false
			}
			awaits = true
		}
	}
	return awaits
}

// forward hands a pending request to the primary. One that exceeds the rate limit is not timed
// yet, and is tried again at the next tick.
func (r *Replica) forward(q *Request) {
	primary, f := r.cfg.Primary(r.view), q.Frame()
	if r.offers.holders(f.Digest()).Has(primary) || r.admission.forward(r.now, primary, f) == VerdictAccept {
		r.pool.find(q).due = r.dueSlot()
		r.handOver(q, primary, r.eager)
	} else {
		r.pool.find(q).forwarded = 0
	}
}

// onRelayedAgain notes that a peer has sent a request whose number is pending here. The primary
// then waits no longer for holders, because that peer is timing it. A peer that has announced the
// request says so in a Have instead: its copy may only be the late answer to a fetch.
func (r *Replica) onRelayedAgain(from int, q *Request, e *entry) {
	e.by.Add(from)
	if r.isPrimary() && !r.offers.holders(q.Frame().Digest()).Has(from) {
		r.pool.release(e, r.now)
	}
}

// dropInadmissible discards the requests that the primary cannot be blamed for. Their client may
// have acknowledged their numbers in a request that it gave to others.
func (r *Replica) dropInadmissible() {
	if !r.onProbation() {
		return
	}
	for _, e := range slices.Clone(r.pool.order) {
		if !e.gone && !e.proposed && !e.waiting && e.judged != r.exec.ordered+1 {
			e.judged = r.exec.ordered + 1
			r.keepIfAdmissible(e)
		}
	}
}

// fetchDuringProbation asks at once for the missing requests of a proposed batch. Usually the
// client's copies get two ticks to arrive, but all later slots would count as waiting meanwhile.
// A request that a quorum holds is left to arrive, because a second copy would load the link.
func (r *Replica) fetchDuringProbation(batch wire.Digest) {
	if !r.onProbation() {
		return
	}
	b := r.store.Find(batch)
	if b == nil {
		return
	}
	missing := slices.DeleteFunc(slices.Clone(b.Requests), func(d wire.Digest) bool {
		return r.store.Request(d) != nil || r.offers.holders(d).Len() >= r.n.Quorum()
	})
	for part := range slices.Chunk(missing, MaxFetch) {
		r.eager(r.cfg.Primary(r.view), wire.Encode(message.Header(r.cfg, KindFetch, r.self), message.Encode(&Fetch{Digests: part})))
	}
}
