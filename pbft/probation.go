package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/pbft/internal/message"
	"github.com/tagma-db/tagma/wire"
)

// A client chooses what each replica gets, so it can put any primary on probation. These rules
// make sure that a correct primary then passes: it holds every request that a backup times, can
// propose it at once, and is not charged for what the client has kept from that backup [I9].

// onProbation reports whether this backup has the primary on probation. Groups without
// announcements keep the behaviour of their protocol version.
func (r *Replica) onProbation() bool { return r.monitor.period.probation && r.offers.enabled }

// forward hands a pending request to the primary. One that exceeds the rate limit is not timed
// yet, and is tried again at the next tick.
func (r *Replica) forward(q *Request) {
	primary, f := r.cfg.Primary(r.view), q.Frame()
	if r.offers.holders(f.Digest()).Has(primary) || r.admission.forward(r.now, primary, f) == VerdictAccept {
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
// A request that a quorum holds cannot hold up its slot.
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
