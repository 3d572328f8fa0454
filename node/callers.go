package node

import (
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/transport"
)

const (
	// callerSessions is how many sessions and polling watches of one connection are certain to be remembered.
	callerSessions = 8
	// callerReads is the same for the reads that have not been answered.
	callerReads = 32
	callerSweep = 10 * time.Second
	// maxBroadcast is the most connections of a key that all get a frame whose own connection is unknown.
	maxBroadcast = 64
)

// callers remembers the latest sessions and open reads of each connection. askers alone would not do, because its room
// is shared: thousands of processes, or one flood of reads, make it forget a request or a long read that is still pending.
// The loop lock guards it.
type callers struct {
	byAsker map[asker]*transport.Link
	byLink  map[*transport.Link]*caller // connections that have closed stay for callerSweep
	sweptAt time.Time
}

// caller is what is known of one connection.
type caller struct {
	sessions  []asker // oldest first; at most callerSessions
	reads     []asker // likewise; at most callerReads
	admission admission.Connection
}

func (c *callers) of(l *transport.Link) *caller {
	x := c.byLink[l]
	if x == nil {
		if c.byLink == nil {
			c.byAsker, c.byLink = map[asker]*transport.Link{}, map[*transport.Link]*caller{}
		}
		x = &caller{}
		c.byLink[l] = x
	}
	return x
}

// note learns that a connection has used a session, or has sent a read.
func (c *callers) note(who asker, l *transport.Link, read bool) {
	if c.byAsker[who] == l {
		return
	}
	x := c.of(l)
	list, most := &x.sessions, callerSessions
	if read {
		list, most = &x.reads, callerReads
	}
	if len(*list) == most {
		c.forget((*list)[0], l)
		*list = slices.Delete(*list, 0, 1)
	}
	*list, c.byAsker[who] = append(*list, who), l
}

// answered forgets a read, so that a connection's short reads do not displace its long ones.
func (c *callers) answered(who asker) {
	if x := c.byLink[c.byAsker[who]]; x != nil {
		if at := slices.Index(x.reads, who); at >= 0 {
			x.reads = slices.Delete(x.reads, at, at+1)
			delete(c.byAsker, who)
		}
	}
}

func (c *callers) forget(who asker, l *transport.Link) {
	if c.byAsker[who] == l {
		delete(c.byAsker, who)
	}
}

// find returns the connection that has used a session last, or nil if it is gone or forgotten.
func (c *callers) find(who asker) *transport.Link {
	if l := c.byAsker[who]; l != nil && l.Connected() {
		return l
	}
	return nil
}

// connections counts those of a key.
func (p *peers) connections(key transport.Key) int { return len(p.acceptedFrom(key)) }

// sweep forgets the connections that have closed, now and then.
func (c *callers) sweep(now time.Time) {
	if now.Sub(c.sweptAt) < callerSweep {
		return
	}
	c.sweptAt = now
	for l, x := range c.byLink {
		if !l.Connected() {
			for _, who := range slices.Concat(x.sessions, x.reads) {
				c.forget(who, l)
			}
			delete(c.byLink, l)
		}
	}
}
