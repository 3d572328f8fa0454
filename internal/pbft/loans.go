package pbft

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// The pool lends a client key places beyond its quota (see quota). That is harmless while requests are
// cheap. But a backup allows for only one quota of a client's expensive requests from each member, before
// it suspects the primary of passing over another (see yieldsTo). So the loans end during rationing.
// They also end, newest first, as far as other keys fill the pool beyond three quarters.

// reviewLoans takes borrowed places back, and decides whether to lend more.
func (r *Replica) reviewLoans() {
	r.pool.quota.lends = r.sharing.enabled && !r.rationing()
	needed := r.pool.quota.total.count
	if !r.rationing() {
		needed -= r.p.PendingCount / 4 * 3
	}
	if needed <= 0 {
		return
	}
	loans := r.pool.recallable()
	for _, e := range loans[max(len(loans)-needed, 0):] {
		r.pool.refused(e.request.Client)
		r.pool.discard(e)
		r.eff.Refused = append(r.eff.Refused, Refusal{e.request, message.Busy})
	}
}

// recallable returns the requests in borrowed places that are in no batch. It leaves out one quota of each
// client that a member has handed over, because that member may be timing them [I9].
func (p *requestPool) recallable() (list []*entry) {
	type guest struct {
		of     int
		client auth.PublicKey
	}
	kept := map[guest]int{}
	for _, e := range p.order {
		if !e.borrowed || e.gone || e.proposed {
			continue
		}
		stays := false
		for id := range int(p.n) {
			if g := (guest{id, e.request.Client}); !stays && e.by.Has(id) && kept[g] < p.quota.p.ClientCount {
				kept[g]++
				stays = true
			}
		}
		if !stays {
			list = append(list, e)
		}
	}
	return list
}
