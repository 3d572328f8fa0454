package host

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/quorum"
)

// Bounds of what serving a state may cost.
const (
	servePerPeer = 4         // fetches of one replica that wait
	serveBytes   = 256 << 10 // of an answer, or one item
	serveRate    = 256 << 10 // bytes a tick, to all together
	serveShare   = 8         // of that rate one part is left while clients are served,
	serveAfter   = 50        // and for so many ticks after the last slot
	serveBurst   = 1 << 20
	serveLeast   = 4 << 10 // what an answer counts for at least: it takes time too
)

// serving is the fetches of a state that wait here.
type serving struct {
	queue  []fetch          // at most servePerPeer of each replica
	sent   [quorum.MaxN]int // bytes by replica: who has had least is next
	busy   bool             // one is being answered
	tokens int              // bytes that may leave
	made   int              // that the group wrote since filled
	filled pbft.Ticks
	slot   uint64     // last executed then
	shared pbft.Ticks // until then clients come first
	exempt int        // bytes that may leave beyond the node's copy rate, to keep up with writes
	wanted pbft.Ticks // until then somebody is fetching
}

type fetch struct {
	from int          // replica
	in   *pbft.Config // of the epoch in which it is that: later another may have its place
	*pbft.StateFetch
	guest *auth.PublicKey // of a Learner; nil for a member
}

// queueFetch queues a question for parts of a state, unless the peer's queue is full.
func (h *Host) queueFetch(f fetch) (queued bool) {
	from, waiting := f.from, 0
	for _, q := range h.serving.queue {
		if q.from == from {
			waiting++
		}
	}
	if waiting == servePerPeer {
		h.event(pbft.Event{Kind: pbft.EventIgnored, Reason: pbft.ReasonRate, Peer: from, Of: pbft.KindStateFetch})
		return false
	}
	s := &h.serving
	if waiting == 0 && len(s.queue) > 0 { // what it had, or did not have, long ago does not count
		least := s.sent[s.queue[s.next(func(fetch) bool { return true })].from]
		s.sent[from] = min(max(s.sent[from], least), least+serveBurst)
	}
	s.queue, s.wanted = append(s.queue, f), h.now+askedFor
	h.serve()
	return true
}

// next is the first ready fetch of the replica that was sent least: none can take the whole
// rate. It is -1 if none is ready.
func (s *serving) next(ready func(fetch) bool) (at int) {
	at = -1
	for i, q := range s.queue {
		if (at < 0 || s.sent[q.from] < s.sent[s.queue[at].from]) && ready(q) {
			at = i
		}
	}
	return at
}

// ShareCopies makes the host one of those that share a node's limit on background copies.
func (p Plane) ShareCopies(c *flow.Copies) { p.h.sharedCopies = c }

// copies returns the node's limit. A host that runs alone has its own.
func (h *Host) copies() *flow.Copies {
	if h.sharedCopies == nil {
		h.sharedCopies = new(flow.Copies)
	}
	return h.sharedCopies
}

func (h *Host) copyTo(seat int) flow.Copy {
	return flow.Copy{Group: h.cfg.Group, Kind: flow.State, To: seat}
}

// refillServing adds the tokens of the ticks that have passed.
func (h *Host) refillServing() {
	s := &h.serving
	for _, q := range s.queue { // it is not the asker's fault if the copy rate makes it wait
		if c := h.checkpoints.at(uint64(q.Seq)); c != nil && c.by.Has(q.from) {
			c.asked = h.now
		}
	}
	h.endPins()
	if h.state.seq > s.slot {
		s.slot, s.shared = h.state.seq, h.now+serveAfter
	}
	rate := serveRate
	if h.now < s.shared || h.copies().Yielding() {
		rate /= serveShare
	}
	more := int(min(h.now-s.filled, 100)) * rate
	s.tokens = min(s.tokens+max(more, s.made/2), serveBurst) // who fetches is quicker than the group, however quick that is
	if s.exempt = min(s.exempt+s.made/2, serveBurst); h.now >= s.wanted {
		s.exempt = 0
	}
	s.filled, s.made = h.now, 0
}

// serve answers the next fetch if the rates allow, reading beside the host.
func (h *Host) serve() {
	s := &h.serving
	if h.now > s.filled {
		h.refillServing()
	}
	if s.busy || s.tokens <= 0 || len(s.queue) == 0 {
		return
	}
	at := s.next(func(q fetch) bool { return s.exempt >= serveBytes || h.copies().Wait(h.copyTo(q.from), 0) == 0 })
	if at < 0 {
		return
	}
	q := s.queue[at]
	s.queue = slices.Delete(s.queue, at, at+1)
	blob := &pbft.StateBlob{ID: q.ID}
	skipped := 0
	send := func() {
		if h.bye != nil {
			return // it speaks for no member any more
		}
		if q.in == h.cfg { // else whoever has the place now would take the answer for one to a question of its own
			f := blob.Frame(h.cfg, h.self)
			cost := max(len(f.Raw()), serveLeast) + skipped
			s.tokens -= cost
			s.sent[q.from] += cost
			free := min(s.exempt, len(f.Raw()))
			s.exempt -= free
			h.copies().Charge(h.copyTo(q.from), len(f.Raw())-free)
			if q.guest != nil {
				h.o.Outbox.ToClient(*q.guest, f)
			} else {
				h.o.Outbox.ToReplica(q.from, f)
			}
		}
		s.busy = false
		h.serve()
	}
	c := h.checkpoints.at(uint64(q.Seq))
	s.busy = true
	if c == nil || c.root.IsZero() || h.stateSync.wanted != nil { // a replica that is behind serves nothing
		send()
		return
	}
	h.checkpoints.pin(c, q.from, h.now)
	blob.Held = true
	h.jobs.run(func() { blob.Items, skipped = c.items(q.StateFetch) }, send)
}

// items is the first of what f asks for, as much as goes into one answer, and the bytes of
// rows that were passed over to find it.
func (c *checkpoint) items(f *pbft.StateFetch) (items [][]byte, skipped int) {
	size := 0
	add := func(item []byte, ok bool) bool {
		if size += 4 + len(item); !ok || len(items) > 0 && size > serveBytes {
			return false
		}
		items = append(items, item)
		return true
	}
	switch f.Part {
	case pbft.StateHead:
		add(c.version.Head().Encode(), true)
	case pbft.StateNodes:
		for _, item := range f.Items {
			if raw := c.version.Node(f.Tree, item.Level, item.Key); !add(raw, raw != nil) {
				break
			}
		}
	case pbft.StateRows:
		keys := make([][]byte, len(f.Items))
		for i, item := range f.Items {
			keys[i] = item.Key
		}
		skipped = c.version.Values(keys, func(value []byte) bool { return add(bytes.Clone(value), true) })
	}
	return items, skipped
}
