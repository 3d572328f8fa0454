package multihost

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// The pause between two abdications of a replica for the zone doubles within these bounds.
	minHandoverPause, maxHandoverPause = 5 * second, 10 * 60 * second

	handoverMemory = 6 * maxHandoverPause // without an abdication, after which the pause starts over
	handoverAnswer = second               // for which the preferred members' statuses are awaited
	handoverPoll   = 30 * second          // longest pause between questions
)

// handover decides when a primary outside the preferred zone abdicates. Primaries follow
// each other by seat, so several may abdicate in a row. The pause bounds the harm of a
// preferred member that claims to be up to date and then fails as the primary. It is short at first,
// because an operator may change the zone again, or its primary may have restarted. Waiting for
// it to start over gains a faulty member nothing: it gets about one abdication in ten minutes either way.
type handover struct {
	notBefore message.Ticks
	pause     message.Ticks // that ends then
	asking    bool
	askedAt   message.Ticks
	poll      backoff
}

// step runs at such a primary. upToDate says whether a preferred member has been so since askedAt.
func (h *handover) step(c *clock, upToDate bool) (ask, abdicate bool) {
	if !c.reached(h.notBefore) || h.asking && !c.reached(h.askedAt+handoverAnswer) {
		return false, false
	}
	if h.asking && upToDate {
		if c.now >= h.notBefore+handoverMemory {
			h.pause = 0
		}
		pause := flow.Backoff(h.pause, minHandoverPause, maxHandoverPause)
		*h = handover{notBefore: c.now + pause, pause: pause}
		return false, true
	}
	if h.asking = h.poll.due(c, handoverPoll); h.asking {
		h.askedAt = c.now
		c.reached(h.askedAt + handoverAnswer)
	}
	return h.asking, false
}

// stopAsking is for a replica that has no reason to abdicate. It keeps the pause for when it leads again.
func (h *handover) stopAsking() { *h = handover{notBefore: h.notBefore, pause: h.pause} }

// preferZone moves a group's primary towards a zone, if it has members there.
func (n *Node) preferZone(r *Replica, zone string) {
	var seats []int
	for seat, member := range r.Members.Nodes {
		if zone != "" && member.Zone == zone && !r.liars.Has(seat) {
			seats = append(seats, seat)
		}
	}
	plane, h := r.Host.Plane(), &r.handover
	if len(seats) == 0 || !plane.Leads() || slices.Contains(seats, r.source(n.key).Replica) {
		h.stopAsking()
		return
	}
	ask, abdicate := h.step(&n.clock, slices.ContainsFunc(seats, func(seat int) bool { return plane.UpToDate(seat, h.askedAt) }))
	if abdicate {
		plane.Handover()
	} else if ask {
		for _, seat := range seats {
			r.Host.LinkUp(seat) // requests its status
		}
	}
}
