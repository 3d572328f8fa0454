package subscription

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
)

const (
	// lazyTicks is how long a lazy witness keeps a mark back, so that it covers many revisions.
	lazyTicks = 9
	// expiryTicks without a renewal end a subscription, or lastingTicks while its link lives.
	expiryTicks  = 3 * renewTicks
	lastingTicks = 3 * quietTicks
	sweepTicks   = 100
)

// Limits bound the memory of a hub, in bytes.
type Limits struct {
	Subscriptions int // for their ranges and state
	Tail          int // for the events that their subscribers have not acknowledged
}

// Replica is what a hub needs of its host.
type Replica interface {
	// Authorize is changes.Source.Authorize on the executed state, after the checks of placement and
	// policy. work is in the units of a read's cost.
	Authorize(client auth.PublicKey, keyspace, op []byte, ranges []changes.Span, loggedIn bool) (g changes.Grant, head changes.Head, work int, ok bool)
	// History is changes.Source.History on the executed state.
	History(client auth.PublicKey, keyspace []byte, from int64, previous bool, o changes.Observer) (work int, ok bool)
	// Send may drop the update.
	Send(client auth.PublicKey, u *Update)
	// Charge counts work towards a client's share of the node.
	Charge(client auth.PublicKey, work int)
	// Linked reports whether the link over which a subscription was last asked for is known to live.
	Linked(client auth.PublicKey, nonce uint64) bool
	// Overloaded is told of each subscription that is refused or ends for lack of memory or time.
	Overloaded(client auth.PublicKey)
}

// Hub is the subscriptions at one replica. Its host calls:
//
//   - Advance at the start of each round, and again at the next tick while Wakes is true.
//   - Open for a request with an Opening that has passed the read barrier, and Renew for any other.
//   - Observer and Wrote while it executes a committed slot, and then EndSlot.
//   - EndEpoch before it enters the next epoch as a member.
//   - EndAll if the state or the epoch changes in any other way.
//   - Flush after each of these, unless it may not show its state.
type Hub struct {
	replica Replica
	source  changes.Source
	rows    changes.RowSource // the source, if it is one
	limits  Limits
	now     message.Ticks
	sweptAt message.Ticks

	streams  map[streamID]*stream
	topics   map[wire.Digest]*topic // by the keyspace's hash; none is empty
	accounts accounts
	tail     tail

	written   []*topic     // by the running slot
	compacted []*topic     // whose marks are still to be sent
	lazy      []lazyStream // by time; a stream is listed at most once
	due       []*account   // with streams that are due
	counts    Counts
}

type lazyStream struct {
	*stream
	at message.Ticks
}

// NewHub returns a hub without subscriptions.
func NewHub(r Replica, source changes.Source) *Hub {
	rows, _ := source.(changes.RowSource)
	return &Hub{replica: r, source: source, rows: rows, streams: map[streamID]*stream{}, topics: map[wire.Digest]*topic{},
		accounts: accounts{byClient: map[auth.PublicKey]*account{}}}
}

// Advance sets the clock and the limits.
func (h *Hub) Advance(now message.Ticks, limits Limits) {
	h.now, h.limits = now, limits
	h.accounts.earn(now)
	for ; len(h.lazy) > 0 && h.lazy[0].at <= now; h.lazy = h.lazy[1:] {
		s := h.lazy[0].stream
		h.lazy[0], s.lazy = lazyStream{}, false
		h.schedule(s)
	}
	h.markCompactions()
	if now >= h.sweptAt+sweepTicks {
		h.sweptAt = now
		h.endEach(Expired, h.expired)
		h.accounts.dropIdle()
	}
	for h.accounts.weights.Total() > limits.Subscriptions {
		h.evictSubscription(h.accounts.weights.Heaviest())
	}
	h.trimTail()
}

func (h *Hub) expired(s *stream) bool {
	return h.now > s.renewedAt+expiryTicks && (h.now > s.renewedAt+lastingTicks || !h.replica.Linked(s.id.client, s.id.nonce))
}

// Wakes reports whether updates wait for time to pass.
func (h *Hub) Wakes() bool { return len(h.lazy)+len(h.due)+len(h.compacted) > 0 }

// Renew takes a request without an Opening.
func (h *Hub) Renew(client auth.PublicKey, nonce uint64, q *Request) {
	s := h.streams[streamID{client, nonce}]
	switch {
	case s == nil && !q.Close:
		h.send(client, &Update{Nonce: nonce, Serial: q.Serial, Status: Forgotten})
	case s == nil || q.Serial < s.serial:
	case q.Close:
		s.serial = q.Serial
		h.end(s, Closed)
	default:
		h.apply(s, q)
	}
}

// apply takes the subscriber's position and the role that it gives this replica.
func (h *Hub) apply(s *stream, q *Request) {
	s.acknowledge(q.Acked, &h.tail)
	if q.Role == Sender && (s.role != Sender || s.turn != q.Turn) {
		s.rewind(q.Verified)
	}
	s.serial, s.role, s.turn, s.renewedAt = q.Serial, q.Role, q.Turn, h.now
	s.lasts, s.knowsEpoch = h.replica.Linked(s.id.client, s.id.nonce), q.KnowsEpoch
	if s.wantsMark = s.wantsMark || q.WantMark; s.wantsMark {
		h.schedule(s)
	} else if s.sendable() {
		h.grown(s)
	}
}

// Observer returns the observer of the keyspace with a hash for the running slot, or nil.
func (h *Hub) Observer(keyspace wire.Digest) changes.Observer {
	if t := h.topics[keyspace]; t != nil && h.rows == nil {
		return h.captureOf(t)
	}
	return nil
}

// Wrote is told of every write to a row of the machine. The value of a deletion is nil. The hub
// follows the head row in this way, and so need not read it.
func (h *Hub) Wrote(keyspace wire.Digest, key, value []byte) {
	if h.rows == nil && len(key) != 1 {
		return
	}
	switch t := h.topics[keyspace]; {
	case t == nil:
	case h.rows != nil:
		h.captureOf(t).wroteRow(t, key, value)
	case key[0] == h.source.HeadKey()[0]:
		h.captureOf(t).head = h.source.DecodeHead(value)
	}
}

func (h *Hub) captureOf(t *topic) *capture {
	if t.slot == nil {
		t.slot = &capture{hub: h, index: &t.index, head: t.head, revision: t.head.Revision}
		h.written = append(h.written, t)
	}
	return t.slot
}

// EndSlot gives the streams the events of a slot. policyChanged says that the slot may have changed
// the rights of client keys, or the keyspaces that the group serves.
func (h *Hub) EndSlot(policyChanged bool) {
	if policyChanged {
		for _, a := range h.accounts.all {
			for _, s := range a.streams {
				h.captureOf(s.topic)
			}
		}
	}
	for i, t := range h.written {
		h.endSlotIn(t, policyChanged)
		h.written[i] = nil
	}
	h.written = h.written[:0]
	h.markCompactions()
	h.trimTail()
}

func (h *Hub) endSlotIn(t *topic, policyChanged bool) {
	c, first := t.slot, t.head.Revision+1
	t.slot = nil
	recheck := policyChanged || c.head.Rules != t.head.Rules
	switch {
	case !c.complete():
		for _, s := range t.streams {
			c.stop(s, first, HistoryChanged)
		}
	case recheck || len(c.logouts) > 0:
		for _, s := range t.streams {
			if c.endsLogin(s) || (recheck && !h.stillGranted(s)) {
				c.stop(s, first, RightsChanged)
			}
		}
	}
	c.settleDoubts(t, first, recheck)
	c.link(h.grown)
	if c.head.Compacted != t.head.Compacted && !t.compacted {
		t.compacted, h.compacted = true, append(h.compacted, t)
	}
	t.head = c.head
	for _, s := range c.stopped {
		h.end(s, s.cause)
	}
}

// stillGranted checks a subscriber's rights again. One that cannot pay for the check has none.
func (h *Hub) stillGranted(s *stream) bool {
	if s.account.overdrawn() {
		return false
	}
	g, _, work, ok := h.replica.Authorize(s.id.client, s.topic.keyspace, s.op, s.ranges, true)
	h.chargeRead(s.account, work)
	h.accounts.charge(s.account, s.weight/checkedBytesPerWork)
	return ok && g.Terms == s.grant.Terms && digestOf(g) == s.digest && equalSpans(g.Consulted, s.grant.Consulted)
}

func (h *Hub) chargeRead(a *account, work int) {
	h.accounts.charge(a, work)
	h.counts.RowsRead += uint64(work)
}

// markCompactions tells the subscribers of a compacted keyspace how far they are, so that a quiet one
// can subscribe again from there. One keyspace does so at most once in lazyTicks.
func (h *Hub) markCompactions() {
	h.compacted = slices.DeleteFunc(h.compacted, func(t *topic) bool {
		if t.markedAt != 0 && h.now < t.markedAt+lazyTicks {
			return false
		}
		t.compacted, t.markedAt = false, h.now
		for _, s := range t.streams {
			s.wantsMark = true
			h.schedule(s)
		}
		return true
	})
}

// grown schedules the update of a stream that has an entry to send.
func (h *Hub) grown(s *stream) {
	if s.role != LazyWitness {
		h.schedule(s)
	} else if !s.lazy {
		s.lazy, h.lazy = true, append(h.lazy, lazyStream{s, h.now + lazyTicks})
	}
}

func (h *Hub) schedule(s *stream) {
	if s.due || s.closed {
		return
	}
	a := s.account
	if len(a.due) == 0 {
		h.due = append(h.due, a)
	}
	s.due, a.due = true, append(a.due, s)
}

// Flush sends the updates that are due, as far as their client keys can pay.
func (h *Hub) Flush() {
	h.due = slices.DeleteFunc(h.due, func(a *account) bool {
		for ; len(a.due) > 0 && !a.paused(); a.due = a.due[1:] {
			s := a.due[0]
			a.due[0], s.due = nil, false
			for !s.closed && (s.wantsMark || s.sendable()) {
				h.push(s, Live)
			}
		}
		if a.unreported > plainWork {
			h.replica.Charge(a.client, a.unreported-plainWork)
		}
		a.unreported = 0
		return len(a.due) == 0
	})
}

// push sends a stream's next update.
func (h *Hub) push(s *stream, status Status) {
	u, bytes := s.next()
	u.Status = status
	if s.lasts && len(u.Revisions) == 0 {
		u.After = lasting
	}
	h.accounts.charge(s.account, frameWork+bytes/sentBytesPerWork)
	for _, r := range u.Revisions {
		h.counts.EventsSent += uint64(len(r.Events))
	}
	h.counts.EventBytesSent += uint64(bytes)
	h.send(s.id.client, u)
}

func (h *Hub) send(client auth.PublicKey, u *Update) {
	h.counts.Updates++
	h.replica.Send(client, u)
}

// end sends a stream's last update, and forgets the stream. The update has events only if the
// subscriber is waiting for them, and its key can pay.
func (h *Hub) end(s *stream, cause Cause) {
	if cause == Closed || cause == Expired || s.account.paused() {
		s.window = 0
	}
	h.push(s, Ended)
	h.forget(s, cause)
}

func (h *Hub) forget(s *stream, cause Cause) {
	t, a := s.topic, s.account
	if s.stopAt == 0 {
		for _, span := range s.grant.Spans {
			t.index = t.index.remove(span, s)
		}
	}
	t.unwatchRows(s)
	s.acknowledge(maxRevision, &h.tail)
	delete(h.streams, s.id)
	if t.streams = without(t.streams, s); len(t.streams) == 0 {
		delete(h.topics, t.hash)
	}
	a.streams = without(a.streams, s)
	h.accounts.weights.Add(a, -s.weight)
	h.counts.Ended[cause]++
	if cause == Overloaded {
		h.replica.Overloaded(a.client)
	}
	*s = stream{closed: true} // queues may still point to it
}

// without removes a stream from a list in the order of opening.
func without(streams []*stream, s *stream) []*stream {
	at, _ := slices.BinarySearchFunc(streams, s.number, func(x *stream, number uint64) int { return cmp.Compare(x.number, number) })
	return slices.Delete(streams, at, at+1)
}

// EndAll ends every subscription.
func (h *Hub) EndAll() { h.endEach(ReplicaChanged, func(*stream) bool { return true }) }

func (h *Hub) endEach(cause Cause, ends func(*stream) bool) {
	for _, a := range h.accounts.all {
		for i := len(a.streams) - 1; i >= 0; i-- {
			if ends(a.streams[i]) {
				h.end(a.streams[i], cause)
			}
		}
	}
}

// trimTail keeps the tail within its limit. The key with the largest backlog loses its slowest
// subscriptions first, so a client that does not read cannot push out one that does.
func (h *Hub) trimTail() {
	if h.tail.bytes <= h.limits.Tail {
		return
	}
	var backlogs admission.Table[*account]
	slowest := map[*account][]*stream{}
	for _, a := range h.accounts.all {
		backlogs.Add(a, a.backlog())
		slowest[a] = slices.SortedStableFunc(slices.Values(a.streams), func(x, y *stream) int { return cmp.Compare(y.cost, x.cost) })
	}
	for h.tail.bytes > h.limits.Tail/4*3 {
		a := backlogs.Heaviest()
		s := slowest[a][0]
		slowest[a] = slowest[a][1:]
		backlogs.Add(a, -s.cost)
		h.end(s, Overloaded)
	}
}
