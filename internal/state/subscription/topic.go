package subscription

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
)

// topic is the subscriptions of one keyspace.
type topic struct {
	keyspace  []byte
	hash      wire.Digest
	head      changes.Head // after the last slot that has ended
	streams   []*stream    // in the order of opening; bounded by Limits.Subscriptions
	index     *index       // of the streams that have not stopped
	consulted *index       // the streams by the rows on which their grants depend, but for the slot's doubted ones
	slot      *capture     // nil unless the running slot has written to the keyspace

	compacted bool          // its subscribers have had no mark since the last compaction
	markedAt  message.Ticks // when they last had one for that reason
}

// maxCaptured bounds the bytes of events that one keyspace captures in one slot. A delete of large
// values could otherwise read gigabytes of previous values. Those who want more must read.
const maxCaptured = 16 << 20

// capture collects the selected events of one keyspace during a slot, or from its history when a
// subscription opens. They reach the streams only afterwards, once the user's rights are checked.
//
// It also notices writes that it was not told of. Every revision has at least one change, so the
// revisions that it sees must be consecutive and end at that of the head row. They are not after a
// restore, a deletion of the keyspace, a split or a gap, and every subscription then ends.
type capture struct {
	hub      *Hub
	index    **index
	head     changes.Head // as last written
	revision int64        // of the last change
	skipped  bool         // a revision was left out

	matches []*stream // of the last Selects
	events  []captured
	bytes   int
	stopped []*stream
	doubted []*stream       // the slot has written a row that their grants have consulted
	logouts map[logout]bool // at most one for each operation of the slot
}

// logout names a login that has ended. Without a client, it names all logins of the user.
type logout struct{ user, client string }

type captured struct {
	revision int64
	event    *sharedEvent
	streams  []*stream
}

func (c *capture) advance(revision int64) {
	c.skipped = c.skipped || (revision != c.revision && revision != c.revision+1)
	c.revision = revision
}

// complete reports whether the capture has seen every revision up to the head.
func (c *capture) complete() bool { return !c.skipped && c.revision == c.head.Revision }

// stop has a stream end before a revision. It selects nothing from now on.
func (c *capture) stop(s *stream, revision int64, cause Cause) {
	if s.stopAt == 0 {
		for _, span := range s.grant.Spans {
			*c.index = (*c.index).remove(span, s)
		}
		c.stopped = append(c.stopped, s)
	}
	if s.stopAt == 0 || revision < s.stopAt {
		s.stopAt, s.cause = revision, cause
	}
}

// Selects implements changes.Observer.
func (c *capture) Selects(revision int64, key []byte) (selected, previous bool) {
	c.advance(revision)
	found := (*c.index).containing(key, c.matches[:0])
	c.matches = found[:0]
	for _, s := range found {
		c.hub.accounts.charge(s.account, matchWork)
		switch {
		case s.account.overdrawn():
			c.stop(s, revision, Overloaded)
		case revision < s.from:
		case c.bytes > maxCaptured:
			c.stop(s, revision, LargeRevision)
		default:
			c.matches, previous = append(c.matches, s), previous || s.grant.Previous
		}
	}
	return len(c.matches) > 0, previous
}

// Changed implements changes.Observer.
func (c *capture) Changed(e changes.Event) {
	shared := newSharedEvent(e)
	c.events = append(c.events, captured{e.Pair.Mod, shared, slices.Clone(c.matches)})
	c.bytes += shared.memory()
	for _, s := range c.matches {
		c.hub.accounts.charge(s.account, linkWork+s.view(shared).cost()/hashedBytesPerWork/len(c.matches))
	}
	c.hub.counts.EventsBuilt++
	if e.Previous != nil {
		c.hub.counts.PreviousValuesRead++
	}
}

// DeleteDeferred implements changes.Observer. No event or mark may reach such a revision, because its events do not exist yet.
func (c *capture) DeleteDeferred(revision int64, keys changes.Span) {
	c.advance(revision)
	for _, s := range (*c.index).overlapping(keys, nil) {
		if revision >= s.from {
			c.stop(s, revision, LargeRevision)
		}
	}
}

// LoggedOut implements changes.Observer. A slot may have thousands of logouts, so the streams are
// compared with them only once, at its end.
func (c *capture) LoggedOut(user string, client []byte) {
	if c.logouts == nil {
		c.logouts = map[logout]bool{}
	}
	c.logouts[logout{user, string(client)}] = true
}

// endsLogin reports whether the slot has ended the login with which a stream was opened.
func (c *capture) endsLogin(s *stream) bool {
	user, key := s.grant.Terms.User, string(s.id.client[:])
	return c.logouts[logout{user: user}] || c.logouts[logout{user, key}] || c.logouts[logout{user, key + string(s.grant.Terms.Login[:])}]
}

// link appends the captured events to their streams, and calls grown for each new link.
func (c *capture) link(grown func(*stream)) {
	var touched []*stream
	for i, x := range c.events {
		for _, s := range x.streams {
			if s.stopAt != 0 && x.revision >= s.stopAt {
				continue
			}
			if s.selected = append(s.selected, x.event); len(s.selected) == 1 {
				touched = append(touched, s)
			}
		}
		if i+1 < len(c.events) && c.events[i+1].revision == x.revision {
			continue
		}
		for _, s := range touched {
			if cause, ok := s.link(x.revision, &c.hub.tail); ok {
				grown(s)
			} else {
				c.stop(s, x.revision, cause)
			}
		}
		touched = touched[:0]
	}
}
