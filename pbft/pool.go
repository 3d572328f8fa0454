package pbft

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/quorum"
)

// requestKey names a request for ever: its number executes at most once.
type requestKey struct {
	client   auth.PublicKey
	session  SessionID
	number   uint64
	keyspace string
}

func keyOf(q *Request) requestKey {
	return requestKey{q.Client, q.Session, q.Number, string(q.Keyspace)}
}

// entry is one pending request.
type entry struct {
	request  *Request
	arrived  Ticks
	wall     int64      // this replica's clock when it arrived
	gone     bool       // removed from the pool, but still in requestPool.order
	fit      Seq        // admissible after this slot, plus 1: not judged again until another executes
	proposed bool       // in a batch of the present view
	at       Seq        // if proposed: the first slot that has it, of those voted for or prepared
	by       quorum.Set // the replicas that relayed it here
	guest    int        // the replica whose reserved place it takes, plus 1; 0: within the quota

	waiting bool // for a quorum to hold it: it is neither proposed nor timed (see offers)

	postponed bool  // it was ordered, but the requests before it used up the batch's cost limit
	fair      bool  // that batch began with a client whose turn it was
	turn      Ticks // when it was last postponed fairly, or first postponed

	// What the primaryMonitor knows of the request in the present view.
	relayed   Ticks // when it was sent to all; 0: not yet
	forwarded Ticks // when it was sent to the primary alone; 0: not yet
	passed    int   // slots that were ordered without it while it was overdue
}

// requestPool holds the admissible requests that have not executed, and picks the
// primary's batches from them so that no client starves. Beyond the quota each peer
// has one reserved place: a backup must be able to hand the primary the request for
// which it is about to suspect it.
type requestPool struct {
	quota quota
	byKey map[requestKey]*entry // bounded by the quota
	order []*entry              // by arrival; up to half may be gone
	gone  int
	left  map[requestKey]*entry  // executed in this tick: the host may still postpone them
	led   map[auth.PublicKey]Seq // last slot that a client's request began; of clients that are pending or led recently

	// Since the last compaction.
	discarded int                     // bytes of requests that left unexecuted and are still in the content store
	late      map[auth.PublicKey]bool // clients whose requests a peer had to fetch
	busy      map[auth.PublicKey]bool // pending clients that ran into the quota
}

func newRequestPool(p *Params) requestPool {
	return requestPool{quota: newQuota(p), byKey: map[requestKey]*entry{}, left: map[requestKey]*entry{},
		led: map[auth.PublicKey]Seq{}, late: map[auth.PublicKey]bool{}, busy: map[auth.PublicKey]bool{}}
}

// find returns the pending request with the number of q, or nil.
func (p *requestPool) find(q *Request) *entry { return p.byKey[keyOf(q)] }

func (p *requestPool) full(q *Request) bool { return p.quota.full(q.Client, len(q.Frame().Raw())) }

// refused notes that a client ran into the quota.
func (p *requestPool) refused(client auth.PublicKey) {
	if p.quota.holds(client) {
		p.busy[client] = true
	}
}

// add takes a request from a client or from a peer. It returns nil if there is no room.
func (p *requestPool) add(q *Request, now Ticks, from int) *entry {
	e := &entry{request: q, arrived: now}
	if p.full(q) {
		if from < 0 || p.hasGuest(from) {
			return nil
		}
		e.guest = from + 1
	}
	p.insert(len(p.order), e)
	return e
}

func (p *requestPool) insert(at int, e *entry) {
	p.byKey[keyOf(e.request)] = e
	p.order = slices.Insert(p.order, at, e)
	p.quota.add(e.request.Client, 1, len(e.request.Frame().Raw()))
}

// markProposed notes a slot of the present view that has these requests.
func (p *requestPool) markProposed(requests []*Request, seq Seq, now Ticks) {
	for _, q := range requests {
		if e := p.find(q); e != nil && (!e.proposed || seq < e.at) {
			e.proposed, e.at = true, seq
			p.release(e, now)
		}
	}
}

// release ends a request's wait for its holders. It counts as having arrived now.
func (p *requestPool) release(e *entry, now Ticks) {
	if e.waiting && !e.gone {
		at := slices.Index(p.order, e)
		e.waiting, e.arrived, p.order = false, now, append(slices.Delete(p.order, at, at+1), e)
	}
}

// executed removes the requests of a slot, and calls each for those that were pending.
func (p *requestPool) executed(seq Seq, requests []*Request, judge func(*Request) Admission, each func(auth.PublicKey)) {
	if len(requests) == 0 {
		return
	}
	head, first := requests[0], p.find(requests[0])
	for _, q := range requests {
		e := p.find(q)
		if e == nil {
			continue
		}
		each(q.Client)
		if head.Client == q.Client {
			e.fair = first != nil && first.arrived <= e.arrived
		} else {
			// A head that was not pending counts only if it may execute. Otherwise a
			// key made up for each batch would always have the next turn.
			e.fair = p.led[head.Client] <= p.led[q.Client] && (first != nil || judge(head) == Admissible)
		}
		p.left[keyOf(q)] = e
		if e.request.Frame().Digest() != q.Frame().Digest() {
			p.discard(e) // another request used its number
		} else {
			p.remove(keyOf(q))
		}
	}
	p.led[head.Client] = seq
}

// requeue takes back a request that the host postponed, with its age unchanged. It
// returns nil if the request was not pending here, or is pending again.
func (p *requestPool) requeue(q *Request, now Ticks) *entry {
	old := p.left[keyOf(q)]
	if old == nil || p.find(q) != nil {
		return nil
	}
	e := *old
	e.gone, e.proposed, e.waiting, e.postponed = false, false, false, true
	if e.fair || e.turn == 0 {
		e.turn = now
	}
	at := 0
	for at < len(p.order) && (p.order[at].gone || p.order[at].arrived <= e.arrived) {
		at++
	}
	p.insert(at, &e)
	return &e
}

// discard removes a request that will not execute from here.
func (p *requestPool) discard(e *entry) {
	p.remove(keyOf(e.request))
	p.discarded += len(e.request.Frame().Raw())
}

// discardExecuted removes the requests that a fetched state has executed.
func (p *requestPool) discardExecuted(judge func(*Request) Admission) {
	for _, e := range slices.Clone(p.order) {
		if !e.gone && judge(e.request) == Executed {
			p.discard(e)
		}
	}
}

// compact expires what is known of clients, and calls keep for every pending request.
func (p *requestPool) compact(low Seq, keep func(*Request)) {
	for _, e := range p.order {
		if !e.gone {
			keep(e.request)
		}
	}
	p.discarded = 0
	clear(p.late)
	clear(p.busy)
	maps.DeleteFunc(p.led, func(c auth.PublicKey, seq Seq) bool { return seq+p.quota.p.Log <= low && !p.quota.holds(c) })
}

// remove drops the request with this key, if it is there.
func (p *requestPool) remove(k requestKey) {
	e := p.byKey[k]
	if e == nil {
		return
	}
	delete(p.byKey, k)
	e.gone = true
	p.gone++
	p.quota.add(k.client, -1, -len(e.request.Frame().Raw()))
	if p.gone > len(p.order)/2 {
		p.order, p.gone = slices.DeleteFunc(p.order, func(e *entry) bool { return e.gone }), 0
	}
}

// oldest returns the pending request that arrived first and may be ordered, or nil.
func (p *requestPool) oldest() *entry {
	for _, e := range p.order {
		if !e.gone && !e.waiting {
			return e
		}
	}
	return nil
}

// hasGuest reports whether the place of a replica is taken.
func (p *requestPool) hasGuest(id int) bool {
	return slices.ContainsFunc(p.order, func(e *entry) bool { return e.guest == id+1 && !e.gone && !e.proposed })
}

// pick chooses up to count requests of together size bytes for the next
// batch, but always one: first the guest or the oldest relayed of each replica, then
// clients in turn by arrival.
func (p *requestPool) pick(count, size int, admissible func(*entry) bool) []*entry {
	var out []*entry
	take := func(e *entry) bool {
		length := len(e.request.Frame().Raw())
		if len(out) == count || len(out) > 0 && length > size {
			return false
		}
		e.proposed = true
		size -= length
		out = append(out, e)
		return true
	}
	var first *entry // of those that were put off, whose client began a batch longest ago
	for _, e := range p.order {
		if e.postponed && !e.gone && !e.proposed && (first == nil || p.led[e.request.Client] < p.led[first.request.Client]) && admissible(e) {
			first = e
		}
	}
	if first != nil {
		take(first)
	}
	var relayed quorum.Set
	for _, guests := range []bool{true, false} {
		for _, e := range p.order {
			if (e.guest != 0 || !guests) && e.by&^relayed != 0 && !e.gone && !e.proposed && admissible(e) {
				relayed |= e.by
				take(e)
			}
		}
	}
	for {
		taken := map[auth.PublicKey]bool{}
		more := false
		for _, e := range p.order {
			c := e.request.Client
			if e.gone || e.proposed {
				continue
			}
			if taken[c] {
				more = true
				continue
			}
			if !admissible(e) {
				continue
			}
			if !take(e) {
				return out
			}
			taken[c] = true
		}
		if !more {
			return out
		}
	}
}

// unpropose makes every request eligible again: a new view began.
func (p *requestPool) unpropose() {
	for _, e := range p.order {
		e.proposed, e.relayed, e.forwarded, e.passed = false, 0, 0, 0
	}
}
