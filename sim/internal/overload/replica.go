package overload

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	primary = 0
	// openSlots is how many slots the primary has under way. Later requests wait for a fuller batch.
	openSlots = 4
	syncTime  = 2 * time.Millisecond
	// fetchAfter is how long a backup waits for the requests of a proposal before it takes them from the primary.
	fetchAfter = 30 * time.Millisecond
	// handOverAfter is how long it waits for a proposal before it gives the primary a request.
	handOverAfter = 250 * time.Millisecond
	// renewalHold is how long the primary lets renewals wait for a shared slot.
	renewalHold = 120 * time.Millisecond
	// renewalPlaces are those of the pool that only renewals may take.
	renewalPlaces = 512
	// scanUnits is the cost that a replica reports for a scan.
	scanUnits = 10_000
)

// slot is a batch, and how far the nodes are with it.
type slot struct {
	seq      message.Seq
	requests []admission.Call
	voted    [groupSize]bool
	votes    [groupSize]int // that each node has received
}

// replica models what a real one holds and answers, and what that costs. It never suspects its primary, and a
// new one has the state at once. The sessions of all hosts differ, so an admission.RequestID alone names a request.
type replica struct {
	node     *node
	id       int
	epoch    int                                    // in which it has started
	pool     map[admission.RequestID]admission.Call // verified, and not executed
	pending  map[admission.Key]int                  // of them, those of each key
	missing  map[admission.RequestID]bool           // named by a slot
	refused  map[admission.RequestID]bool           // as Busy, and not held since
	slots    []*slot                                // known and not executed, ascending
	executed message.Seq

	writtenAt time.Duration // when its disk has taken the requests of the slots that it has voted for

	// At the primary:
	renewals, unproposed []admission.Call
	proposedAt           time.Duration
}

func newReplica(n *node, id int) replica {
	return replica{node: n, id: id, epoch: n.w.epoch, executed: n.w.lastSeq,
		pool: map[admission.RequestID]admission.Call{}, pending: map[admission.Key]int{},
		missing: map[admission.RequestID]bool{}, refused: map[admission.RequestID]bool{}}
}

// cached returns the reply to a request that this replica has executed, or nil.
func (r *replica) cached(id admission.RequestID) *message.Reply {
	if p := r.node.w.replies[id]; p != nil && p.Seq <= r.executed {
		return p
	}
	return nil
}

func (r *replica) holds(id admission.RequestID) bool {
	_, held := r.pool[id]
	return held
}

// admit handles a client's request, and reports whether it was useful.
func (r *replica) admit(c admission.Call) bool {
	limit, ownLimit := r.node.w.cfg.Params.PendingCount, r.node.w.cfg.Params.PendingCount/2
	if isRenewal(c.ID) {
		ownLimit += renewalPlaces
	}
	switch {
	case r.cached(c.ID) != nil:
		r.reply(c, r.cached(c.ID))
	case r.holds(c.ID):
	case (len(r.pool) >= limit || r.pending[c.Client] >= ownLimit) && !r.missing[c.ID]:
		r.refused[c.ID] = true
		r.reply(c, &message.Reply{Session: c.ID.Thread, Number: c.ID.Number, Status: message.Busy})
	default:
		r.hold(c)
		r.advance()
		return true
	}
	return false
}

func (r *replica) hold(c admission.Call) {
	w := r.node.w
	r.node.spend(signatureTime)
	r.node.scheduler.Count(c, true)
	r.pool[c.ID] = c
	r.pending[c.Client]++
	delete(r.missing, c.ID)
	delete(r.refused, c.ID)
	switch {
	case r.id != primary && !w.hosts[hostOf(c.ID)].links[primary].up:
		leader := w.nodes[primary]
		w.at(r.node.clock+handOverAfter, func() {
			if r.holds(c.ID) && !leader.holds(c.ID) {
				leader.post(w.now+w.Delay, func() { leader.handedOver(c) })
			}
		})
	case r.id != primary:
	case isRenewal(c.ID):
		r.renewals = append(r.renewals, c)
	default:
		r.unproposed = append(r.unproposed, c)
	}
}

func hostOf(id admission.RequestID) uint32 { return binary.BigEndian.Uint32(id.Thread[8:]) }

func (r *replica) handedOver(c admission.Call) {
	if !r.holds(c.ID) && r.cached(c.ID) == nil {
		r.hold(c)
	}
}

// propose returns for how long it holds requests back, so that they share a slot.
func (r *replica) propose() (held time.Duration) {
	w, most := r.node.w, r.node.w.cfg.Params.BatchCount
	for len(r.renewals)+len(r.unproposed) > 0 && len(r.slots) < openSlots {
		switch since := r.node.clock - r.proposedAt; {
		case len(r.renewals)+len(r.unproposed) >= most:
		case len(r.unproposed) == 0 && since < renewalHold:
			return renewalHold - since
		case r.node.delay.ManyCallers() && since < tick:
			return tick - since
		}
		first := min(len(r.renewals), max(most/2, most-len(r.unproposed)))
		rest := min(len(r.unproposed), most-first)
		w.lastSeq++
		s := &slot{seq: w.lastSeq, requests: slices.Concat(r.renewals[:first], r.unproposed[:rest])}
		r.renewals, r.unproposed, r.slots, r.proposedAt = r.renewals[first:], r.unproposed[rest:], append(r.slots, s), r.node.clock
		r.node.spend(voteTime)
		for _, backup := range w.nodes[primary+1:] {
			backup.post(r.node.clock+w.Delay, func() { backup.accept(s) })
		}
		r.advance()
	}
	return 0
}

// accept takes a proposal at a backup.
func (r *replica) accept(s *slot) {
	r.slots = append(r.slots, s)
	for _, c := range s.requests {
		if !r.holds(c.ID) {
			r.missing[c.ID] = true
		}
	}
	if !r.complete(s) {
		r.node.post(r.node.clock+fetchAfter+2*r.node.w.Delay, func() { r.fetched(s) })
	}
	r.advance()
}

func (r *replica) fetched(s *slot) {
	for _, c := range s.requests {
		if r.missing[c.ID] {
			r.node.spend(frameTime)
			r.hold(c)
		}
	}
	r.advance()
}

func (r *replica) complete(s *slot) bool {
	return !slices.ContainsFunc(s.requests, func(c admission.Call) bool { return r.missing[c.ID] })
}

// advance votes for the slots whose requests are here, and executes those that a quorum has voted for.
func (r *replica) advance() {
	w := r.node.w
	for _, s := range r.slots {
		if s.voted[r.id] || !r.complete(s) {
			continue
		}
		s.voted[r.id] = true
		r.writtenAt = max(r.writtenAt, r.node.clock)
		for _, c := range s.requests {
			r.writtenAt += time.Duration(len(c.Frame.Raw())) * w.DiskByte
		}
		synced := r.writtenAt + syncTime
		if synced >= w.StallAt {
			synced = max(synced, w.StallAt+w.Stall)
		}
		for _, n := range w.nodes {
			n.post(synced+2*w.Delay, func() { // one vote stands for both phases
				s.votes[n.id]++
				n.advance()
			})
		}
	}
	for len(r.slots) > 0 && r.slots[0].voted[r.id] && r.slots[0].votes[r.id] >= w.cfg.Size().Quorum() {
		r.execute(r.slots[0])
		r.slots = r.slots[1:]
	}
}

func (r *replica) execute(s *slot) {
	w := r.node.w
	r.executed = s.seq
	for _, c := range s.requests {
		r.node.spend(requestTime + time.Duration(c.Operations)*operationTime + time.Duration(len(c.Frame.Raw()))*byteTime)
		if w.replies[c.ID] == nil {
			var results wire.Writer
			for range c.Operations {
				message.EncodeResults(&results, []byte{1})
			}
			w.replies[c.ID] = &message.Reply{Session: c.ID.Thread, Number: c.ID.Number, Seq: s.seq, Digest: message.ResultDigest(results.B), Full: true, Result: results.B}
		}
		r.pending[c.Client]--
		delete(r.pool, c.ID)
		r.reply(c, w.replies[c.ID])
	}
}

func (r *replica) reply(c admission.Call, p *message.Reply) {
	n, w := r.node, r.node.w
	n.spend(replyTime)
	n.scheduler.Replied(c.Client, c.ID)
	h := w.hosts[hostOf(c.ID)]
	if l := h.links[r.id]; l.up {
		n.delay.Answered(l.current, n.Now())
		w.at(n.clock+w.Delay, func() { h.receive(r.id, w.epoch, p) })
	}
}

// answer runs a read. No host waits for the result.
func (r *replica) answer(c admission.Call, scans bool) (useful bool) {
	r.node.spend(readTime + replyTime)
	if scans {
		r.node.spend(scanTime)
		r.node.scheduler.Charge(c.Client, scanUnits)
	}
	r.node.scheduler.Answered(c.Client)
	return true
}
