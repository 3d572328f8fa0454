package host

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Bounds of what serving a state may cost.
const (
	servePerPeer = 2 * maxDepth       // fetches of one replica that wait
	serveKeys    = maxDepth * askSize // bytes of their keys, beyond which no more may wait
	serveBytes   = 256 << 10          // of an answer, or one item
	serveRate    = 256 << 10          // bytes a tick, to all together; timeShare allows more
	serveShare   = 8                  // of that rate one part is left while clients are served,
	serveAfter   = 50                 // and for so many ticks after the last slot
	serveBurst   = 1 << 20
	serveLeast   = 4 << 10 // what an answer counts for at least: it takes time too
)

// keepAliveID marks a fetch that only keeps a state from being released. It takes no place in
// the queue and gets no answer.
const keepAliveID = 1<<64 - 1

// serving is the fetches of a state that wait here.
type serving struct {
	at     *endpoint
	state  *localState
	sync   *stateSync
	copies *flow.Copies // the node's limit; a host that runs alone has its own

	share  timeShare
	queue  []fetch          // at most servePerPeer of each replica
	sent   [quorum.MaxN]int // bytes by replica: who has had least is next
	busy   bool             // one is being answered
	tokens int              // bytes that may leave
	made   int              // that the group wrote since filled
	filled message.Ticks
	slot   uint64        // last executed then
	shared message.Ticks // until then clients come first
	exempt int           // bytes that may leave beyond the node's copy rate, to keep up with writes
	wanted message.Ticks // until then somebody is fetching
}

type fetch struct {
	from int             // replica
	in   *message.Config // of the epoch in which it is that: later another may have its place
	*message.StateFetch
	guest *auth.PublicKey // of a Learner; nil for a member
}

// forRepair reports whether a member asks for items of no particular checkpoint.
func (f fetch) forRepair() bool { return f.Seq == anySlot && f.guest == nil }

func (f fetch) keyBytes() (n int) {
	for _, item := range f.Items {
		n += len(item.Key)
	}
	return n
}

// Those who fetch without being members are queued and rate-limited as these replicas.
const (
	learnerSeat = quorum.MaxN - 1
	backupSeat  = quorum.MaxN - 2
)

// reset forgets all fetches and rates.
func (s *serving) reset() { *s = serving{at: s.at, state: s.state, sync: s.sync, copies: s.copies} }

// queueGuest serves a Learner, if it is entitled to the whole state.
func (s *serving) queueGuest(rights *group.State, key auth.PublicKey, f *message.StateFetch) (queued bool) {
	switch {
	case rights.Learner(key):
		return s.queueFetch(fetch{learnerSeat, s.at.cfg, f, &key})
	case rights.Policy.MayBackUp(key):
		return s.queueFetch(fetch{backupSeat, s.at.cfg, f, &key})
	}
	return false
}

// queueFetch queues a question for parts of a state, unless the peer's queue is full.
func (s *serving) queueFetch(f fetch) (queued bool) {
	if f.ID == keepAliveID {
		s.pin(f)
		s.wanted = s.at.now + askedFor
		return false
	}
	from, waiting, keyBytes := f.from, 0, 0
	for _, q := range s.queue {
		if q.from == from {
			waiting++
			keyBytes += q.keyBytes()
		}
	}
	if waiting == servePerPeer || keyBytes >= serveKeys {
		s.at.event(pbft.Event{Kind: pbft.EventIgnored, Reason: message.ReasonRate, Peer: from, Of: message.KindStateFetch})
		return false
	}
	if waiting == 0 && len(s.queue) > 0 { // what it had, or did not have, long ago does not count
		least := s.sent[s.queue[s.next(func(fetch) bool { return true })].from]
		s.sent[from] = min(max(s.sent[from], least), least+serveBurst)
	}
	s.queue, s.wanted = append(s.queue, f), s.at.now+askedFor
	s.serve()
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
func (p Plane) ShareCopies(c *flow.Copies) { p.h.serving.copies, p.h.stateSync.copies = c, c }

func (s *serving) copyTo(seat int) flow.Copy {
	return flow.Copy{Group: s.at.cfg.Group, Kind: flow.State, To: seat}
}

// refill adds the tokens of the ticks that have passed, and reports whether any have.
func (s *serving) refill() bool {
	if s.at.now <= s.filled {
		return false
	}
	for _, q := range s.queue { // it is not the asker's fault if the copy rate makes it wait
		if c := s.state.checkpoints.at(uint64(q.Seq)); c != nil && c.by.Has(q.from) {
			c.asked = s.at.now
		}
	}
	if s.state.Seq > s.slot {
		s.slot, s.shared = s.state.Seq, s.at.now+serveAfter
	}
	rate := serveRate
	if s.at.now < s.shared || s.copies.Yielding() {
		rate /= serveShare
	}
	more := int(min(s.at.now-s.filled, 100)) * rate
	s.tokens = min(s.tokens+max(more, s.made/2), serveBurst) // who fetches is quicker than the group, however quick that is
	if s.exempt = min(s.exempt+s.made/2, serveBurst); s.at.now >= s.wanted {
		s.exempt = 0
	}
	s.share.forgive(s.at.now - s.filled)
	s.filled, s.made = s.at.now, 0
	return true
}

// serve answers the next fetch if the rates allow, reading beside the host.
func (s *serving) serve() {
	s.refill()
	if s.busy || len(s.queue) == 0 {
		return
	}
	at := s.next(func(q fetch) bool {
		if q.forRepair() && s.sync.awaitsJobs() { // else a peer could keep the worker busy for ever
			return false
		}
		if s.tokens <= 0 && !s.hasTimeFor(q) {
			return false
		}
		return s.exempt >= serveBytes || s.copies.Wait(s.copyTo(q.from), 0) == 0
	})
	if at < 0 {
		return
	}
	q := s.queue[at]
	s.queue = slices.Delete(s.queue, at, at+1)
	s.answer(q)
}

// answer reads what a fetch asks for, sends it, and goes on with the next.
func (s *serving) answer(q fetch) {
	blob, extra, copies := &message.StateBlob{ID: q.ID}, s.tokens <= 0, s.copies
	var skipped int
	var readMicros int64
	timed := func(read func() ([][]byte, int)) func() {
		return func() {
			began := copies.Micros()
			blob.Items, skipped = read()
			readMicros = copies.Micros() - began
		}
	}
	send := func() {
		if s.at.retired {
			return // it speaks for no member any more
		}
		if q.in == s.at.cfg { // else whoever has the place now would take the answer for one to a question of its own
			began := copies.Micros()
			f := blob.Frame(s.at.cfg, s.at.self)
			cost := max(len(f.Raw()), serveLeast) + skipped
			if extra {
				s.share.extraBytes[q.from] += int64(cost)
			} else {
				s.tokens -= cost
			}
			s.sent[q.from] += cost
			free := min(s.exempt, len(f.Raw()))
			s.exempt -= free
			s.copies.Charge(s.copyTo(q.from), len(f.Raw())-free)
			if q.guest != nil {
				s.at.outbox.ToClient(*q.guest, f)
			} else {
				s.at.outbox.ToReplica(q.from, f)
			}
			s.chargeTime(q, readMicros+copies.Micros()-began)
		}
		s.busy = false
		s.serve()
	}
	s.busy = true
	if q.forRepair() {
		store := s.state.Rows.Stored()
		blob.Held = true
		s.state.jobs.run(timed(func() ([][]byte, int) { return storedItems(store, q.StateFetch) }), func() {
			if s.state.Err() == nil { // a failed store finds nothing, but has most of it again after its salvage
				send()
			}
		})
		return
	}
	c := s.pin(q)
	if c == nil {
		send()
		return
	}
	blob.Held = true
	s.state.jobs.run(timed(func() ([][]byte, int) { return c.items(q.StateFetch) }), send)
}

// pin keeps the state that a fetch names, and returns it. It returns nil if that cannot be served.
func (s *serving) pin(q fetch) *checkpoint {
	c := s.state.checkpoints.at(uint64(q.Seq))
	if c == nil || c.root.IsZero() || s.sync.wanted != nil { // a replica that is behind serves nothing
		return nil
	}
	s.state.checkpoints.pin(c, q.from, s.at.now)
	return c
}

// items is the first of what f asks for, as much as goes into one answer, and the bytes of
// rows that were passed over to find it.
func (c *checkpoint) items(f *message.StateFetch) (items [][]byte, skipped int) {
	size := 0
	add := func(item []byte, ok bool) bool {
		if size += 4 + len(item); !ok || len(items) > 0 && size > serveBytes {
			return false
		}
		items = append(items, item)
		return true
	}
	switch f.Part {
	case message.StateHead:
		if f.ID != deepQueueID {
			add(c.version.Head().Encode(), true)
		}
	case message.StateNodes:
		for _, item := range f.Items {
			if raw := c.version.Node(f.Tree, item.Level, item.Key); !add(raw, raw != nil) {
				break
			}
		}
	case message.StateRows:
		keys := make([][]byte, len(f.Items))
		for i, item := range f.Items {
			keys[i] = item.Key
		}
		skipped = c.version.Values(keys, func(value []byte) bool { return add(bytes.Clone(value), true) })
	}
	return items, skipped
}
