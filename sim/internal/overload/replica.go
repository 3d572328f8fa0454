package overload

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

const (
	primary = 0
	// openSlots is how many slots the primary has under way. Later requests wait for a fuller batch.
	openSlots = 4
	// fetchAfter is how long a backup waits for the requests of a proposal before it takes them from the primary.
	fetchAfter = 30 * time.Millisecond
)

// slot is a batch, and how far the nodes are with it.
type slot struct {
	seq      pbft.Seq
	requests []admission.Call
	voted    [groupSize]bool
	votes    [groupSize]int // that each node has received
}

// replica models what a real one holds and answers, and what that costs. It never suspects its primary.
// The sessions of all hosts differ, so an admission.RequestID alone names a request.
type replica struct {
	node     *node
	id       int
	pool     map[admission.RequestID]admission.Call // verified, and not executed
	pending  map[admission.Key]int                  // of them, those of each key
	executed map[admission.RequestID]*pbft.Reply
	missing  map[admission.RequestID]bool // named by a slot

	unproposed []admission.Call // at the primary
	slots      []*slot          // known and not executed, ascending
	lastSeq    pbft.Seq
}

// admit handles a client's request, and reports whether it was useful.
func (r *replica) admit(c admission.Call) bool {
	key, limit := c.ID, r.node.w.cfg.Params.PendingCount
	_, held := r.pool[key]
	full := len(r.pool) >= limit || r.pending[c.Client] >= limit/2
	switch {
	case r.executed[key] != nil:
		r.reply(c, r.executed[key])
	case held:
	case full && !r.missing[key]:
		r.reply(c, &pbft.Reply{Session: c.ID.Thread, Number: c.ID.Number, Status: pbft.Busy})
	default:
		r.hold(c)
		r.advance()
		return true
	}
	return false
}

func (r *replica) hold(c admission.Call) {
	r.node.spend(signatureTime)
	r.node.scheduler.Count(c, true)
	r.pool[c.ID] = c
	r.pending[c.Client]++
	delete(r.missing, c.ID)
	if r.id == primary {
		r.unproposed = append(r.unproposed, c)
	}
}

func (r *replica) propose() {
	w := r.node.w
	for len(r.unproposed) > 0 && len(r.slots) < openSlots {
		count := min(len(r.unproposed), w.cfg.Params.BatchCount)
		r.lastSeq++
		s := &slot{seq: r.lastSeq, requests: r.unproposed[:count:count]}
		r.unproposed, r.slots = r.unproposed[count:], append(r.slots, s)
		r.node.spend(voteTime)
		for _, backup := range w.nodes[primary+1:] {
			backup.post(r.node.clock+w.Delay, func() { backup.accept(s) })
		}
		r.advance()
	}
}

// accept takes a proposal at a backup.
func (r *replica) accept(s *slot) {
	r.slots = append(r.slots, s)
	for _, c := range s.requests {
		if _, held := r.pool[c.ID]; !held {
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
		synced := r.node.clock + syncTime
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
	for _, c := range s.requests {
		r.node.spend(requestTime + time.Duration(c.Operations)*operationTime)
		var results wire.Writer
		for range c.Operations {
			pbft.EncodeResults(&results, []byte{1})
		}
		p := &pbft.Reply{Session: c.ID.Thread, Number: c.ID.Number, Seq: s.seq, Digest: pbft.ResultDigest(results.B), Full: true, Result: results.B}
		r.executed[c.ID] = p
		r.pending[c.Client]--
		delete(r.pool, c.ID)
		r.reply(c, p)
	}
}

func (r *replica) reply(c admission.Call, p *pbft.Reply) {
	w := r.node.w
	r.node.spend(replyTime)
	r.node.scheduler.Replied(c.Client, c.ID)
	h := w.hosts[binary.BigEndian.Uint32(p.Session[8:])]
	w.at(r.node.clock+w.Delay, func() { h.receive(r.id, p) })
}
