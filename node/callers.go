package node

import (
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

const (
	ownRoutes      = 40               // pending routes that a connection always keeps; they are part of transport.LinkBytes
	sharedRoutes   = 8192             // further ones of all connections: four full windows (session.SharedWindow)
	answeredRoutes = sharedRoutes / 2 // stay after their answer, for a second one or the session's next request
	callerSweep    = 10 * time.Second
	// maxBroadcast is the most connections of a key that all get a frame whose own connection is unknown.
	maxBroadcast = 64
)

// callers routes each answer to the connection that has asked for it, since many may share a key. When the shared
// routes run out, the key that has the most gives up the oldest route of its connection that has the most.
// The loop lock guards it.
type callers struct {
	byAsker   map[asker]*replyRoute
	byLink    map[*transport.Link]*caller // connections that have closed stay for callerSweep
	answered  routeQueue
	borrowed  admission.Table[*admission.Table[*caller]]  // the shared routes, by key and then by connection
	borrowers map[transport.Key]*admission.Table[*caller] // the owners of borrowed
	sweptAt   time.Time
	age       time.Duration // callerSweep for each sweep so far, which saves reading the clock
}

type asker struct {
	client transport.Key // a session's name is no secret, so it must be the client's own
	thread message.Thread
}

// caller is what is known of one connection.
type caller struct {
	pending   routeQueue
	admission admission.Connection
}

type replyRoute struct {
	who          asker
	link         *transport.Link
	caller       *caller       // whose queue it is in; nil: in callers.answered
	questions    uint64        // the unanswered ones; see questionOf
	askedAt      time.Duration // callers.age at the last of them
	older, newer *replyRoute
}

// routeQueue links its routes directly, because container/list would allocate for each request.
type routeQueue struct {
	oldest, newest *replyRoute
	count          int
}

func (q *routeQueue) push(r *replyRoute) {
	r.older, r.newer = q.newest, nil
	if q.newest == nil {
		q.oldest = r
	} else {
		q.newest.newer = r
	}
	q.newest = r
	q.count++
}

func (q *routeQueue) remove(r *replyRoute) {
	if r.older == nil {
		q.oldest = r.newer
	} else {
		r.older.newer = r.newer
	}
	if r.newer == nil {
		q.newest = r.older
	} else {
		r.newer.older = r.older
	}
	q.count--
}

// questionOf returns whose frame it is, and a bit that tells the requests in flight of a session apart.
func questionOf(client transport.Key, f *wire.Frame) (who asker, question uint64) {
	if thread, number, ok := message.RequestOf(f); ok {
		return asker{client, thread}, 1 << (number % 64)
	}
	return asker{client, message.ThreadOf(f)}, 1
}

func (c *callers) of(l *transport.Link) *caller {
	x := c.byLink[l]
	if x == nil {
		if c.byLink == nil {
			c.byAsker, c.byLink, c.borrowers = map[asker]*replyRoute{}, map[*transport.Link]*caller{}, map[transport.Key]*admission.Table[*caller]{}
		}
		x = &caller{}
		c.byLink[l] = x
	}
	return x
}

// note learns that a connection has asked a question.
func (c *callers) note(who asker, l *transport.Link, question uint64) {
	x, r := c.of(l), c.byAsker[who]
	if r == nil {
		r = &replyRoute{who: who}
		c.byAsker[who] = r
	} else {
		c.dequeue(r)
	}
	r.link, r.caller, r.questions, r.askedAt = l, x, r.questions|question, c.age
	x.pending.push(r)
	if x.pending.count > ownRoutes {
		c.borrow(r, 1)
	}
	if c.borrowed.Total() > sharedRoutes {
		c.forget(c.borrowed.Heaviest().Heaviest().pending.oldest)
	}
}

// answer ends a question, and returns the connection that has asked last, or nil if it is gone or forgotten.
func (c *callers) answer(who asker, question uint64) *transport.Link {
	r := c.byAsker[who]
	if r == nil || !r.link.Connected() {
		return nil
	}
	r.questions &^= question
	if r.questions == 0 && r.caller != nil {
		c.dequeue(r)
		c.answered.push(r)
		if c.answered.count > answeredRoutes {
			c.forget(c.answered.oldest)
		}
	}
	return r.link
}

func (c *callers) find(who asker) *transport.Link { return c.answer(who, 0) }

func (c *callers) borrow(r *replyRoute, amount int) {
	links := c.borrowers[r.who.client]
	if links == nil {
		links = new(admission.Table[*caller])
		c.borrowers[r.who.client] = links
	}
	links.Add(r.caller, amount)
	c.borrowed.Add(links, amount)
	if links.Total() == 0 {
		delete(c.borrowers, r.who.client)
	}
}

func (c *callers) dequeue(r *replyRoute) {
	if r.caller == nil {
		c.answered.remove(r)
		return
	}
	if r.caller.pending.count > ownRoutes {
		c.borrow(r, -1)
	}
	r.caller.pending.remove(r)
	r.caller = nil
}

func (c *callers) forget(r *replyRoute) {
	c.dequeue(r)
	delete(c.byAsker, r.who)
}

// connections counts those of a key.
func (p *peers) connections(key transport.Key) int { return len(p.acceptedFrom(key)) }

// sweep forgets the connections that have closed, and the questions that no replica remembers any more, now and then.
func (c *callers) sweep(now time.Time) {
	if now.Sub(c.sweptAt) < callerSweep {
		return
	}
	c.sweptAt, c.age = now, c.age+callerSweep
	for l, x := range c.byLink {
		closed := !l.Connected()
		for x.pending.count > 0 && (closed || c.age-x.pending.oldest.askedAt > subscriberIdle) {
			c.forget(x.pending.oldest)
		}
		if closed {
			delete(c.byLink, l)
		}
	}
}
