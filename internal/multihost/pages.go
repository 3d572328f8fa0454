package multihost

import (
	"cmp"
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/control"
	"github.com/tagma-db/tagma/internal/directory"
	"github.com/tagma-db/tagma/internal/flow"
	"github.com/tagma-db/tagma/internal/group"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/wire"
)

// pagesAhead is how many pages the target's primary fetches and submits at a time.
const pagesAhead = 3

// pageCache holds the pages that a member of a move's target is about to submit.
type pageCache struct {
	pages map[wire.Digest]*wantedPage // at most pagesAhead
	seat  int                         // of the source's member to ask; it stays while that answers
	timer flow.Timer                  // of the fetches
	// alone says that this member has stepped in for the last page, and that no other member has
	// submitted anything long since. It then does not wait for them to transfer the next.
	alone bool
	rest  pageRest
}

type wantedPage struct {
	bytes        []byte
	asked, retry pbft.Ticks
	seat         int // that was asked
}

func (c *pageCache) take(page []byte, now pbft.Ticks) bool {
	w := c.pages[sha256.Sum256(page)]
	if w != nil && w.bytes == nil {
		if w.bytes = page; w.retry != 0 {
			c.timer.Answered(uint64(now - w.asked))
		}
	}
	return w != nil
}

// knownPages returns the next pages whose digests f+1 members of the source confirm.
// A node that is short of disk stops a move here, unless the source has stopped serving.
func (n *Node) knownPages(s *group.State) (all []control.Statement) {
	m := s.Orders.Move
	source := n.dir.Group(m.Source)
	if s.Status.Phase != directory.Receiving || source == nil || n.full && n.claims.status(source).Phase != directory.Sealed {
		return nil
	}
	for page := s.Progress().Pages + 1; len(all) < control.Window; page++ {
		number, digest := control.PageNumber(m.Number, page), n.claims.digest(source, m.Number, page)
		if digest.IsZero() {
			break
		}
		all = append(all, control.Statement{Subject: control.Subject{Topic: control.TopicPage, ID: number % control.Window}, Number: number, Digest: digest})
	}
	return all
}

// deliverablePages returns the pages that this member should submit now, in order. The
// primary works ahead; the others step in, one after the other, if the next page is late.
func (n *Node) deliverablePages(r *Replica, s *group.State, e *group.Env, turn int) (ready []control.Statement) {
	known, size := n.knownPages(s), int(s.Policy.Settings.PageBytes)
	r.pages.rest.advance(n.clock.now, control.PageNumber(s.Orders.Move.Number, s.Progress().Pages+1), size)
	if known = known[:min(len(known), pagesAhead)]; len(known) == 0 {
		r.pages.pages = nil
		return nil
	}
	if turn > 0 {
		transfer := size
		if r.pages.alone {
			transfer = 0
		}
		if known = known[:1]; !s.Standing(e, &known[0]).Agreed || !n.stepsIn(r, &known[0], turn, transfer, n.pageTime(r, transfer)) {
			return nil
		}
	}
	old, gap, long := r.pages.pages, false, false
	r.pages.pages = map[wire.Digest]*wantedPage{}
	for ahead, st := range known {
		w := cmp.Or(old[st.Digest], &wantedPage{})
		if r.pages.pages[st.Digest] = w; w.bytes == nil && n.clock.reached(w.retry) && (w.retry == 0 || !n.stillArriving(w.asked, size)) {
			n.fetchPage(&r.pages, w, n.dir.Group(s.Orders.Move.Source), st.Number, size)
		}
		st.Value = w.bytes
		// A short page would overtake a long one, and a page out of turn is discarded.
		gap = gap || w.bytes == nil || !s.Standing(e, &st).Agreed || long && len(w.bytes) <= flow.MinWindow
		gap = gap || !n.maySubmit(r, s, ahead, len(w.bytes))
		if long = len(w.bytes) > flow.MinWindow; !gap && n.valueDue(r, &st) {
			ready, r.pages.alone = append(ready, st), turn > 0
			n.submitted(r, st.Number, len(st.Value))
		}
	}
	return ready
}

// fetchPage asks this node's own replica of the source first, if it has one.
func (n *Node) fetchPage(c *pageCache, w *wantedPage, source *directory.Group, number uint64, size int) {
	members, ask := source.Seats.Members.Nodes, control.Packet{Group: source.ID, Body: &control.GetPage{Number: number}}
	if n.send(placement.Node{Key: n.key}, ask); w.bytes != nil {
		return
	}
	if w.retry != 0 && w.seat == c.seat {
		c.timer.Expired()
		c.seat++
	} else if members[c.seat%len(members)].Key == n.key {
		c.seat++
	}
	// A page that has begun to arrive extends this.
	w.seat, w.asked, w.retry = c.seat, n.clock.now, n.clock.now+pbft.Ticks(c.timer.Timeout(uint64(second/4), size/4))
	n.clock.reached(w.retry)
	n.send(members[c.seat%len(members)], ask)
}
