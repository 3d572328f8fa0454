package subscription

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
)

const (
	// backlogWindows is how many windows of events a replica keeps for a subscriber that falls behind.
	backlogWindows = 4
	// frameCost is the cost of revisions after which an update is cut.
	frameCost = 1 << 20
)

// streamID names a subscription. The client's key comes from its link, so nobody can renew or close another's.
type streamID struct {
	client auth.PublicKey
	nonce  uint64
}

// stream is one subscription at one replica. It keeps the selected revisions until the subscriber
// acknowledges them, whatever its role, so that it can become the sender without reading anything.
//
// A witness moves through its backlog exactly as the sender does, within the same window. Its marks
// therefore name links that the sender may send too. Otherwise a subscriber with a full window
// could hold events for which no mark ever comes.
type stream struct {
	id      streamID
	number  uint64 // in the order of opening
	topic   *topic
	account *account

	op     []byte         // see Opening
	ranges []changes.Span // likewise
	window int
	from   int64 // the first revision that it selects
	grant  changes.Grant
	digest wire.Digest // of grant.Spans
	weight int         // bytes of all the above

	rowDigests bool // see Opening

	serial    uint64
	role      Role
	turn      uint64
	acked     int64
	renewedAt message.Ticks
	lasts     bool // see Update.Lasts

	knowsEpoch bool // a request of the present epoch has said so; see Request

	base     Link    // the link before the backlog
	backlog  []entry // ascending; they cost at most backlogWindows windows
	cost     int     // of the backlog
	sent     int     // entries of the backlog that the subscriber was told of
	inFlight int     // their cost

	selected []*sharedEvent // of the revision that is being linked
	stopAt   int64          // if not 0, the stream ends before this revision
	cause    Cause          // of that

	wantsMark bool // the next flush sends an update even without a new link
	due, lazy bool // it is in account.due, and in Hub.lazy
	closed    bool
}

// entry is a revision in a backlog.
type entry struct {
	link   Link
	events []*sharedEvent
	cost   int
}

// view returns an event as this subscriber wants it.
func (s *stream) view(e *sharedEvent) Event {
	event := e.Event
	if !s.rowDigests {
		event = e.withoutHeads()
	}
	if !s.grant.Previous {
		event.Previous = nil
	}
	return event
}

// digestsOf returns the digests of that view.
func (s *stream) digestsOf(e *sharedEvent) digests {
	d := e.digests
	if !s.rowDigests {
		d = e.plainDigests()
	}
	if !s.grant.Previous {
		d.previous = wire.Digest{}
	}
	return d
}

// linkBefore returns the link before a position in the backlog.
func (s *stream) linkBefore(at int) Link {
	if at == 0 {
		return s.base
	}
	return s.backlog[at-1].link
}

// link makes the selected events the next link of the chain. If the subscriber cannot take them,
// it changes nothing and returns why.
func (s *stream) link(revision int64, t *tail) (Cause, bool) {
	events := s.selected
	s.selected = nil
	cost := revisionCost
	for _, e := range events {
		cost += s.view(e).cost()
	}
	if cost > largestRevision(s.window) {
		return LargeRevision, false
	} else if s.cost+cost > backlogWindows*s.window {
		return SlowSubscriber, false
	}
	link := s.linkBefore(len(s.backlog)).extend(revision, len(events), func(i int) digests { return s.digestsOf(events[i]) })
	if revision <= s.acked { // this replica lags behind those that delivered it
		s.base = link
		return 0, true
	}
	s.backlog, s.cost = append(s.backlog, entry{link, events, cost}), s.cost+cost
	t.hold(events)
	return 0, true
}

// acknowledge drops the entries up to a revision.
func (s *stream) acknowledge(revision int64, t *tail) {
	s.acked = max(s.acked, revision)
	for len(s.backlog) > 0 && s.backlog[0].link.Revision <= s.acked {
		first := s.backlog[0]
		if s.sent > 0 {
			s.sent, s.inFlight = s.sent-1, s.inFlight-first.cost
		}
		t.release(first.events)
		s.backlog[0] = entry{}
		s.base, s.backlog, s.cost = first.link, s.backlog[1:], s.cost-first.cost
	}
	if len(s.backlog) == 0 {
		s.backlog = nil
	}
}

// rewind makes the entries after a revision unsent, and the others sent.
func (s *stream) rewind(revision int64) {
	s.sent, s.inFlight = 0, 0
	for s.sent < len(s.backlog) && s.backlog[s.sent].link.Revision <= revision {
		s.sent, s.inFlight = s.sent+1, s.inFlight+s.backlog[s.sent].cost
	}
}

// sendable reports whether the window has room for an entry that is unsent.
func (s *stream) sendable() bool {
	return s.sent < len(s.backlog) && s.inFlight+s.backlog[s.sent].cost <= s.window
}

// next returns the next update, and counts its entries as sent. bytes is the cost of its events.
func (s *stream) next() (u *Update, bytes int) {
	u = &Update{Nonce: s.id.nonce, Serial: s.serial, Present: s.topic.head.Revision, Grant: s.digest, After: s.linkBefore(s.sent).Revision}
	for s.sendable() {
		x := s.backlog[s.sent]
		if s.role == Sender {
			if bytes > 0 && bytes+x.cost > frameCost {
				break
			}
			r := Revision{Number: x.link.Revision, Events: make([]Event, len(x.events))}
			for i, e := range x.events {
				r.Events[i] = s.view(e)
			}
			u.Revisions, bytes = append(u.Revisions, r), bytes+x.cost
		}
		s.sent, s.inFlight = s.sent+1, s.inFlight+x.cost
	}
	u.Mark = Mark{s.linkBefore(s.sent), s.through()}
	s.wantsMark = false
	return u, bytes
}

// through returns the revision up to which no link follows the last that was sent.
func (s *stream) through() int64 {
	through := s.topic.head.Revision
	if s.stopAt != 0 {
		through = min(through, s.stopAt-1)
	}
	if s.sent < len(s.backlog) {
		through = min(through, s.backlog[s.sent].link.Revision-1)
	}
	return through
}

// tail counts the memory of all backlogs. An event counts once, however many of them hold it.
type tail struct{ bytes int }

const pointerBytes = 8

func (t *tail) hold(events []*sharedEvent) {
	t.bytes += revisionCost + pointerBytes*len(events)
	for _, e := range events {
		if e.holders++; e.holders == 1 {
			t.bytes += e.memory()
		}
	}
}

func (t *tail) release(events []*sharedEvent) {
	t.bytes -= revisionCost + pointerBytes*len(events)
	for _, e := range events {
		if e.holders--; e.holders == 0 {
			t.bytes -= e.memory()
		}
	}
}
