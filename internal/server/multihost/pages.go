package multihost

import (
	"cmp"
	"crypto/sha256"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// pagesAhead is how many pages a member of a move's target fetches and submits at a time.
const pagesAhead = 3

// pageScheduler is one replica's part in a move. In the source it decides which pages to offer and
// serve. In the target it decides which to fetch, from whom, and when to submit them.
type pageScheduler struct {
	*env
	*groupSeat
	speaker *speaker     // of the replica
	claims  claims       // of the node
	copies  *flow.Copies // of the node

	cache     pageCache
	offerRest pageRest // see pagesOffered
}

// onPage takes a page that a member of the source has sent.
func (p *pageScheduler) onPage(page []byte) {
	if p.cache.take(page, p.clock.now) {
		p.clock.soon()
	}
}

// pageCache holds the pages that a member of a move's target is about to submit.
type pageCache struct {
	pages  map[wire.Digest]*wantedPage // of the window; at most control.Window
	silent quorum.Set                  // seats of the source that have let a fetch time out
	timer  flow.Timer                  // of the fetches
	paces  flow.Paces                  // by seat of the source
	// fastest is the time of the quickest fetch of a long page, in ticks for each MiB; 0: none yet.
	fastest message.Ticks
	turns   pageTurns
	rest    pageRest
}

type wantedPage struct {
	number       uint64 // of the last page with this digest
	bytes        []byte
	asked, retry message.Ticks
	seat         int  // that was asked
	repeated     bool // another seat was asked before, and may be the one that answers
}

func (c *pageCache) take(page []byte, now message.Ticks) bool {
	w := c.pages[sha256.Sum256(page)]
	if w != nil && w.bytes == nil {
		if w.bytes = page; w.retry != 0 {
			c.timer.Answered(uint64(now - w.asked))
			if !w.repeated && w.seat < len(c.paces) {
				c.paces[w.seat].Delivered(uint64(now), len(page), uint64(now-w.asked))
			}
			if took := max(1, (now-w.asked)<<20/message.Ticks(max(1, len(page)))); len(page) > flow.MinWindow {
				c.fastest = min(took, cmp.Or(c.fastest, took))
			}
		}
	}
	return w != nil
}

// knownPages returns the pages of the window whose digests f+1 members of the source confirm.
// A node that is short of disk stops a move here, unless the source has stopped serving.
func (p *pageScheduler) knownPages(s *group.State) (all []control.Statement) {
	m := s.Orders.Move
	source := p.dir.Group(m.Source)
	if s.Status.Phase != directory.Receiving || source == nil {
		return nil
	}
	if (!p.takesCopies() || p.fillsUp(s.Group)) && p.claims.status(source).Phase != directory.Sealed {
		return nil
	}
	for page, done := s.Progress().Pages+1, s.Progress().Pages; page <= done+control.Window; page++ {
		number, digest := control.PageNumber(m.Number, page), p.claims.digest(source, m.Number, page)
		if !digest.IsZero() {
			all = append(all, control.Statement{Subject: control.Subject{Topic: control.TopicPage, ID: number % control.Window}, Number: number, Digest: digest})
		}
	}
	return all
}

// deliverablePages returns the pages that this member should submit now.
func (p *pageScheduler) deliverablePages(s *group.State, e *group.Env) []control.Statement {
	if s.Status.Phase != directory.Receiving {
		p.cache = pageCache{}
		return nil
	}
	p.cache.rest.advance(p.clock.now, s.NextPage(), int(s.Policy.Settings.PageBytes))
	maps.DeleteFunc(p.cache.pages, func(_ wire.Digest, w *wantedPage) bool { return w.number < s.NextPage() })
	return p.pagesByTurns(s, e)
}

// page returns a known page, or nil while it is being fetched. The node's own replica of the
// source is asked first, if it has one, and then the members from a preferred seat on.
func (p *pageScheduler) page(s *group.State, st *control.Statement, preferred int) []byte {
	if p.cache.pages == nil {
		p.cache.pages = map[wire.Digest]*wantedPage{}
	}
	w, size := cmp.Or(p.cache.pages[st.Digest], &wantedPage{}), int(s.Policy.Settings.PageBytes)
	p.cache.pages[st.Digest], w.number = w, max(w.number, st.Number)
	if w.bytes != nil || !p.clock.reached(w.retry) || w.retry != 0 && p.stillArriving(w.asked, size) {
		return w.bytes
	}
	source := p.dir.Group(s.Orders.Move.Source)
	ask := control.Packet{Group: source.ID, Body: &control.GetPage{Number: st.Number}}
	if p.out.send(placement.Node{Key: p.key}, ask); w.bytes != nil {
		return w.bytes
	}
	if w.retry != 0 {
		p.cache.timedOut(w.seat)
		preferred, w.repeated = w.seat+1, true
	}
	// A member that has not announced the page may not have cut it yet, and would not answer.
	holders := p.claims.holders(source, s.Status.Move, st.Number-control.PageNumber(s.Status.Move, 0), st.Digest)
	if own := source.Seats.Of(p.key); own >= 0 {
		holders.Remove(own)
	}
	holders = p.cache.withoutSlow(holders, len(source.Seats.Nodes), p.clock.now)
	if seat, ok := p.cache.choose(holders, preferred, len(source.Seats.Nodes)); ok {
		// A page that has begun to arrive extends this.
		w.seat, w.asked, w.retry = seat, p.clock.now, p.clock.now+message.Ticks(p.cache.timer.Timeout(uint64(second/4), size/4))
		p.clock.reached(w.retry)
		p.out.send(source.Seats.Members.Nodes[seat], ask)
	}
	return nil
}

// withoutSlow leaves out the holders that are far slower than others, unless only silent ones would remain.
// A member fetches from one seat, so it tries the others once a page has taken about half a second.
func (c *pageCache) withoutSlow(holders quorum.Set, seats int, now message.Ticks) quorum.Set {
	if len(c.paces) != seats {
		c.paces = slices.Repeat(flow.Paces{{Guess: uint64(second / 10)}}, seats)
	}
	quick := holders
	for seat := range seats {
		if c.paces.Slow(seat, uint64(now), quorum.Size(seats).Weak()) {
			quick.Remove(seat)
		}
	}
	if quick&^c.silent == 0 {
		return holders
	}
	return quick
}

// timedOut backs off once for all the fetches that a seat has left unanswered.
func (c *pageCache) timedOut(seat int) {
	if !c.silent.Has(seat) {
		c.silent.Add(seat)
		c.timer.Expired()
	}
}

// choose returns the first holder from a seat on. Silent ones get another chance only once all are.
func (c *pageCache) choose(holders quorum.Set, from, seats int) (seat int, ok bool) {
	if holders&^c.silent == 0 {
		c.silent &^= holders
	}
	for i := range seats {
		if seat = (from + i) % seats; holders.Has(seat) && !c.silent.Has(seat) {
			return seat, true
		}
	}
	return 0, false
}
