package multihost

import (
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// pageRest makes a move yield to the clients of the node that submits its pages. After each
// long page the node rests for as long as that took, which leaves them half of its link at
// any bandwidth.
type pageRest struct {
	number uint64        // of the last long page that was submitted, until it is applied; else 0
	sentAt message.Ticks // of that page
	until  message.Ticks
}

// advance notes the next page that the group needs. The rest ends well before another member steps in.
func (p *pageRest) advance(now message.Ticks, next uint64, size int) {
	if p.number != 0 && next > p.number {
		p.number, p.until = 0, now+min(now-p.sentAt, message.Ticks(flow.Transit(size)/2))
	}
}

// maySubmit reports whether the copy rate and the node's clients leave room for a page that
// has so many others before it. Once the source is sealed, the clients wait for the move itself.
func (p *pageScheduler) maySubmit(s *group.State, ahead, size int) bool {
	if p.claims.status(p.dir.Group(s.Orders.Move.Source)).Phase == directory.Sealed {
		return true
	}
	if p.copies.Yielding() && size > flow.MinWindow && (ahead > 0 || !p.clock.reached(p.cache.rest.until)) {
		return false
	}
	return p.clock.reached(p.clock.now + message.Ticks(p.copies.Wait(flow.Copy{Group: p.Group, Kind: flow.SubmittedPages}, 0)))
}

// submitted accounts for a page that goes to all other members.
func (p *pageScheduler) submitted(number uint64, size int) {
	p.copies.Charge(flow.Copy{Group: p.Group, Kind: flow.SubmittedPages}, size*(len(p.Config.Members)-1))
	if size > flow.MinWindow {
		p.cache.rest.number, p.cache.rest.sentAt = number, p.clock.now
	}
}

// pageTime returns how long the copy rate makes a member wait between two pages.
func (p *pageScheduler) pageTime(size int) message.Ticks {
	return message.Ticks(p.dir.Policy.CopyTime(int64(size*(len(p.Config.Members)-1))) / tickMillis)
}

// pagesOffered returns how many pages a member of the source announces. It is asked only for
// those, and the members serve in turn. So while they have clients, half of them are at rest;
// and if only some have, the others do the work.
//
// That shares links, but every replica of both groups hashes and stores every page. So a node that has lately
// been slow enough to risk a view change announces one page at a time, and rests after each; see pageRest.advance.
func (p *pageScheduler) pagesOffered(s *group.State) int {
	size := int(s.Policy.Settings.PageBytes)
	yields := p.copies.Yielding() && s.Status.Phase == directory.Sending && size > flow.MinWindow
	rest := &p.offerRest
	if !yields || p.load.bound(&p.clock) < maxLoadTimeout {
		*rest = pageRest{} // or all the time until the next rest would count as that of one page
		if yields {
			return max(1, len(p.Config.Members)/2)
		}
		return control.Window
	}
	rest.advance(p.clock.now, s.NextPage(), size)
	if !p.clock.reached(rest.until) {
		return 0
	}
	if rest.number == 0 {
		rest.number, rest.sentAt = s.NextPage(), p.clock.now
	}
	return 1
}

// mayServe reports whether the copy rate lets a member of the source send a page to a node,
// and assumes that it does. A node that gets no answer asks the next member.
func (p *pageScheduler) mayServe(s *group.State, to *directory.Node, size int) bool {
	if to != nil && to.Key == p.key {
		return true
	}
	x := flow.Copy{Group: s.Group, Kind: flow.ServedPages, To: -1}
	if to != nil {
		x.To = to.ID
	}
	if s.Status.Phase != directory.Sealed && p.copies.Wait(x, pagesAhead*int(s.Policy.Settings.PageBytes)) > 0 {
		return false
	}
	p.copies.Charge(x, size)
	return true
}
