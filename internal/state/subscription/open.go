package subscription

import (
	"bytes"
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/changes"
)

// The memory of a stream, and of each of its spans, besides their keys.
const (
	streamWeight = 1024
	spanWeight   = 192
)

// Open takes a request with an Opening, once that has passed the read barrier. Without the barrier,
// a quorum could agree on rights that an acknowledged write has already changed.
func (h *Hub) Open(client auth.PublicKey, nonce uint64, keyspace []byte, q *Request) {
	id := streamID{client, nonce}
	if old := h.streams[id]; old != nil && q.Serial <= old.serial {
		old.wantsMark = true // the request was repeated
		h.schedule(old)
		return
	} else if old != nil {
		h.forget(old, Closed)
	}
	s := &stream{id: id, number: h.counts.Opened, account: h.accounts.of(client), window: int(q.Open.Window), from: q.Verified + 1, base: q.Open.Link,
		rowDigests: q.Open.RowDigests}
	head, ok := h.authorize(s, keyspace, q.Open)
	if !ok || !h.makeRoom(s) || !h.catchUp(s, keyspace) {
		s.acknowledge(maxRevision, &h.tail)
		h.Refuse(client, nonce, q, head.Revision)
		return
	}
	h.add(s, keyspace, head)
	s.wantsMark = true
	h.apply(s, q)
	h.trimTail()
}

// Refuse answers a request whose subscription does not open. present is the keyspace's revision, or 0.
func (h *Hub) Refuse(client auth.PublicKey, nonce uint64, q *Request, present int64) {
	h.counts.Refused++
	h.send(client, &Update{Nonce: nonce, Serial: q.Serial, Status: Refused, Present: present})
}

// authorize works out what a new stream selects. It copies all that it keeps, because the ranges alias
// the request, and the spans also the rows.
func (h *Hub) authorize(s *stream, keyspace []byte, o *Opening) (changes.Head, bool) {
	if s.account.paused() {
		h.replica.Overloaded(s.id.client)
		return changes.Head{}, false
	}
	g, head, work, ok := h.replica.Authorize(s.id.client, keyspace, o.Op, o.Ranges, false)
	h.chargeRead(s.account, work)
	if !ok || s.from < g.From { // the audit log has the operation, which must cover all that is sent
		return head, false
	}
	s.weight = streamWeight + len(keyspace) + len(o.Op)
	s.op, s.ranges = bytes.Clone(o.Op), s.keep(o.Ranges)
	g.Spans, g.Consulted = s.keep(g.Spans), s.keep(g.Consulted)
	s.grant, s.digest = g, digestOf(g)
	return head, true
}

// keep copies spans, and adds them to the stream's weight.
func (s *stream) keep(spans []changes.Span) []changes.Span {
	kept := make([]changes.Span, len(spans))
	for i, span := range spans {
		kept[i] = changes.Span{Lo: bytes.Clone(span.Lo), Hi: bytes.Clone(span.Hi)}
		s.weight += spanWeight + len(span.Lo) + len(span.Hi)
	}
	return kept
}

// digestOf is equal at replicas that select the same keys.
func digestOf(g changes.Grant) wire.Digest {
	var w wire.Writer
	encodeSpans(&w, g.Spans)
	return sha256.Sum256(w.B)
}

// makeRoom reports whether a new stream fits. One key may fill the hub. In a full hub, a stream takes the
// place of the newest subscriptions of a key that has clearly more, so that no keys can shut the others out.
func (h *Hub) makeRoom(s *stream) bool {
	for h.accounts.weights.Total()+s.weight > h.limits.Subscriptions {
		other, ok := h.accounts.weights.Victim(s.account, s.weight)
		if !ok {
			h.replica.Overloaded(s.id.client)
			return false
		}
		h.evictSubscription(other)
	}
	return true
}

func (h *Hub) evictSubscription(a *account) { h.end(a.streams[len(a.streams)-1], Overloaded) }

// catchUp links the revisions that the replica has executed since the stream's first, and reports
// whether it could link them all. These are usually the few that came while the request was on its way.
func (h *Hub) catchUp(s *stream, keyspace []byte) bool {
	var own *index
	for _, span := range s.grant.Spans {
		own = own.insert(span, s)
	}
	h.accounts.charge(s.account, frameWork+linkWork*len(s.grant.Spans))
	c := &capture{hub: h, index: &own}
	work, ok := h.replica.History(s.id.client, keyspace, s.from, s.grant.Previous, c)
	h.chargeRead(s.account, work)
	if ok && s.stopAt == 0 {
		c.link(func(*stream) {})
	}
	return ok && s.stopAt == 0
}

func (h *Hub) add(s *stream, keyspace []byte, head changes.Head) {
	hash := sha256.Sum256(keyspace)
	t := h.topics[hash]
	if t == nil {
		t = &topic{keyspace: bytes.Clone(keyspace), hash: hash, head: head}
		h.topics[hash] = t
	}
	for _, span := range s.grant.Spans {
		t.index = t.index.insert(span, s)
	}
	t.watchRows(s)
	a := s.account
	s.topic, h.streams[s.id], t.streams = t, s, append(t.streams, s)
	a.streams = append(a.streams, s)
	h.accounts.weights.Add(a, s.weight)
	h.counts.Opened++
}
