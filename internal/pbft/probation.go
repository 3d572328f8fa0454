package pbft

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// This file lets a backup tell a slow primary from a client that only makes it look slow.
//
// A backup measures how long requests wait for the primary (monitor.go). After one slow period it puts the
// primary on "probation", and if the next period is slow too, it votes for a view change. But a client chooses
// what each replica gets. It can send requests to the backups alone, or send ones that the primary must refuse,
// and so put any primary on probation. Without the rules here, it could depose one correct primary after
// another [I9]. During probation a backup therefore times only requests that a correct primary holds and can
// propose at once:
//
//  1. It drops pending requests that are no longer admissible.
//  2. It makes sure that a request is "vouched" for: 2f+1 backups have announced that they hold it and that it
//     fits its client's share, the part of a node's capacity that one client may use (shares.go). That obliges
//     the primary to admit it.
//  3. It forwards such requests to the primary, one batch at a time with equal parts for the clients, and times
//     each only from then on.
//  4. It does not count time in which a correct primary could not get further. That is so while the primary
//     must let earlier slots finish before it proposes another (primaryLacksRoom), and while this backup cannot
//     vote for a proposal only because requests that a quorum holds have yet to arrive. A request is excused in
//     this way only until 2*Window + 2*n slots have been ordered since it was forwarded (dueSlot).
//  5. If a proposal names a request that this backup lacks and no quorum holds, it fetches that at once.
//
// For example, a client sends its requests to the three backups of a group of four, but not to the primary. The
// backups see them wait, and begin a probation. They forward the requests, a correct primary proposes them
// promptly, and the period is not slow. A primary that delays them on purpose is slow again, and is replaced.
//
// See docs/internals/protocol/view-change.md.

// onProbation reports whether this backup has the primary on probation. Groups without
// announcements keep the behaviour of their protocol version.
func (r *Replica) onProbation() bool { return r.monitor.period.probation && r.offers.enabled }

// chooseTimed decides which requests count in this tick's sample of the latency, and forwards more. unvoted is
// the first slot that this backup has not voted for.
func (r *Replica) chooseTimed(unvoted message.Seq) {
	queued := r.primaryLacksRoom(unvoted) || r.awaitsSpreadRequests(r.log.peek(unvoted))
	for _, e := range r.pool.order {
		e.untimed = e.gone || e.waiting || e.forwarded == 0 || !r.seekVouchers(e) || queued && r.exec.ordered < e.due
		if e.untimed {
			e.turn = r.now
		}
	}
	r.forwardBatch(unvoted)
}

// forwardVouched forwards the requests that have just been vouched for. Waiting for the next tick would give a
// slow primary that much time unmeasured.
func (r *Replica) forwardVouched() {
	if p := &r.monitor.period; p.announced && r.onProbation() && r.canVote() && !r.isPrimary() {
		p.announced = false
		r.forwardBatch(^message.Seq(0))
	}
}

// forwardBatch forwards waiting requests, which are those in no slot below unvoted, until one batch's worth of
// forwarded requests is outstanding. The clients get equal parts of that batch, or take turns. It uses only
// half of the room that the primary's pool keeps for this backup, because the primary may not have executed the
// previous batch yet.
func (r *Replica) forwardBatch(unvoted message.Seq) {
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
func (r *Replica) forward(q *message.Request) {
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
func (r *Replica) onRelayedAgain(from int, q *message.Request, e *entry) {
	e.by.Add(from)
	if r.isUnasked(from, q) {
		r.pool.release(e, r.now)
	}
	if q.Frame().Digest() == e.request.Frame().Digest() {
		e.sentBy.Add(from)
	} else if r.isPrimary() && !e.proposed && !r.isStuck(e) {
		r.setAside(q, 1<<from, e)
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
	if !r.onProbation() || r.isPrimary() {
		return
	}
	b := r.store.Find(batch)
	if b == nil {
		return
	}
	missing := slices.DeleteFunc(slices.Clone(b.Requests), func(d wire.Digest) bool {
		return r.store.Request(d) != nil || r.offers.holders(d).Len() >= r.n.Quorum()
	})
	for part := range slices.Chunk(missing, message.MaxFetch) {
		r.eager(r.cfg.Primary(r.view), wire.Encode(message.Header(r.cfg, message.KindFetch, r.self), message.Encode(&message.Fetch{Digests: part})))
	}
}
