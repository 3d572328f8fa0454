package local

import (
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// The rate limit on requests whose parts exceed their key's allowance. A token is a millisecond.
const (
	excessBurst   = 2000
	excessRequest = 500 // for each request
	excessLink    = 16  // for each link of its parts
	excessLongest = 30_000

	// pendingMillis is how long admitted parts count without having executed. They may never do so.
	pendingMillis = 2000
)

// partPacer decides which requests with parts a replica takes from one client key.
//
// Even a part that is refused takes a slot, and a group without protocol.ChargedWork refuses none.
// So a replica answers Busy if the parts do not fit their key's twophase.Allowance. A few such requests
// still pass, because the parts that fill the allowance may be waiting for them.
//
// Replicas need not agree: a request that one of them takes is ordered.
type partPacer struct {
	pending int    // links of the admitted requests that have not executed
	since   uint64 // when pending was last 0
	excess  flow.Bucket
}

func (p *partPacer) admits(links, free int, now uint64) bool {
	if p.pending == 0 || now > p.since+pendingMillis {
		p.pending, p.since = 0, now
	}
	if p.pending+links > free {
		if p.excess.Refill(now, 1) >= excessBurst {
			return false
		}
		p.excess.Overdraw(now, 1, int64(excessRequest+excessLink*links), excessLongest)
	}
	p.pending += links
	return true
}

// linksOf returns the links of all parts in a request.
func (p *Policy) linksOf(q *message.Request) (links int) {
	if m, ok := p.x.Machine.(twophase.Machine); ok {
		q.Each(func(op []byte) { links += m.PartLinks(q.Keyspace, op) })
	}
	return links
}

// AdmitsParts reports whether the replica should take a request from its client now, as far as the
// parts of transactions in it decide. A client that is alone never waits. Both times are milliseconds.
func (p *Policy) AdmitsParts(q *message.Request, uptime uint64, wall int64) bool {
	if p.contended != nil && !p.contended(q.Client) {
		return true
	}
	links := p.linksOf(q)
	if links == 0 || p.x.Control() == nil || p.x.FenceRead(q.Client, q.Keyspace) != control.Allowed {
		return true
	}
	if p.pacers[q.Client] == nil {
		p.pacers[q.Client] = &partPacer{}
	}
	allowance := p.x.Allowance(q.Client, wall)
	free := allowance.Free()
	if free < allowance.FreeFor(twophase.MaxParts) { // only then does the width matter
		free = allowance.FreeFor(p.narrowestOf(q))
	}
	return p.pacers[q.Client].admits(links, free, uptime)
}

// narrowestOf returns the least width among the transactions of a request that has parts.
func (p *Policy) narrowestOf(q *message.Request) int {
	m, ok := p.x.Machine.(interface{ PartWidth(op []byte) int })
	if !ok {
		return 0
	}
	least := twophase.MaxParts
	q.Each(func(op []byte) {
		if width := m.PartWidth(op); width > 0 {
			least = min(least, width)
		}
	})
	return least
}

// partsExecuted notes that the allowance now counts the parts of some requests, if they were accepted.
func (p *Policy) partsExecuted(requests []*message.Request) {
	for _, q := range requests {
		if pacer := p.pacers[q.Client]; pacer != nil && pacer.pending > 0 {
			pacer.pending = max(pacer.pending-p.linksOf(q), 0)
		}
	}
}
