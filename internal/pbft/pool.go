package pbft

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// requestKey names a request for ever: its number executes at most once.
type requestKey struct {
	client   auth.PublicKey
	session  message.SessionID
	number   uint64
	keyspace string
}

func keyOf(q *message.Request) requestKey {
	return requestKey{q.Client, q.Session, q.Number, string(q.Keyspace)}
}

// entry is one pending request.
type entry struct {
	request  *message.Request
	arrived  message.Ticks
	wall     int64       // this replica's clock when it arrived
	gone     bool        // removed from the pool, but still in requestPool.order
	fit      message.Seq // admissible after this slot, plus 1: not judged again until another executes
	proposed bool        // in a batch of the present view
	at       message.Seq // if proposed: the first slot that has it, of those voted for or prepared
	by       quorum.Set  // the replicas that relayed it here, or a rival of it
	sentBy   quorum.Set  // those of them that relayed this very request
	guest    int         // the replica whose reserved place it takes, plus 1; 0: within the quota
	borrowed bool        // its place is one that the quota has lent

	renewal bool // it only renews leases
	held    bool // the primary may let it wait for others (see holds)

	waiting bool // for a quorum to hold it: it is neither proposed nor timed (see offers)
	excess  bool // it is waiting because it exceeds its client's share (see sharing), or for backpressure
	counted bool // it counts towards that share
	sought  bool // this replica needs to know who vouches for it

	postponed bool          // it was ordered, but the requests before it used up the batch's cost limit
	fair      bool          // that batch began with a client whose turn it was
	turn      message.Ticks // when it was last postponed fairly, or first postponed
	yields    int           // times that other requests of its own client used up its batch out of order
	yielded   message.Ticks // the last of those

	// What the primaryMonitor knows of the request in the present view.
	relayed   message.Ticks // when it was sent to all; 0: not yet
	forwarded message.Ticks // when it was sent to the primary alone; 0: not yet
	passed    int           // slots that were ordered without it while it was overdue
	judged    message.Seq   // like fit, but by a slow clock, and only during probation
	chosen    message.Ticks // when it was first among the next of its client to be forwarded
	untimed   bool          // its wait in this tick of a probation is not the primary's fault
	due       message.Seq   // once it is relayed or forwarded: the slot by which it should be ordered (see overload)
	behind    message.Seq   // the last slot that was rightly ordered ahead of it
}

// requestPool holds the admissible requests that have not executed, and picks the
// primary's batches from them so that no client starves. Beyond the quota each peer
// has one reserved place: a backup must be able to hand the primary the request for
// which it is about to suspect it. The primary has more of them; see admits.
type requestPool struct {
	n     quorum.Size
	quota quota
	byKey map[requestKey]*entry // bounded by the quota
	order []*entry              // by arrival; up to half may be gone
	gone  int
	left  map[requestKey]departure       // executed in this tick: the host may still postpone them
	led   map[auth.PublicKey]message.Seq // last slot that a client's request began; of clients that are pending or led recently

	renews func(*message.Request) bool // see Replica.SetRenewals; may be nil

	overflowed bool // the last batch that was picked left requests behind

	// Since the last compaction.
	discarded int                     // bytes of requests that left unexecuted and are still in the content store
	late      map[auth.PublicKey]bool // clients whose requests a peer had to fetch
	busy      map[auth.PublicKey]bool // pending clients that ran into the quota
}

// departure is a request of a slot that has just executed.
type departure struct {
	entry     *entry // nil: it was not pending here
	postponed bool
	// batch is set if it was postponed before, and another request of its client began the slot
	// out of order. It has the slot's requests that could execute, in order.
	batch []*message.Request
}

func newRequestPool(p *message.Params, n quorum.Size) requestPool {
	return requestPool{n: n, quota: newQuota(p), byKey: map[requestKey]*entry{}, left: map[requestKey]departure{},
		led: map[auth.PublicKey]message.Seq{}, late: map[auth.PublicKey]bool{}, busy: map[auth.PublicKey]bool{}}
}

// find returns the pending request with the number of q, or nil.
func (p *requestPool) find(q *message.Request) *entry { return p.byKey[keyOf(q)] }

// full keeps some of the places that the pool lends for renewals, so that newcomers do not cost the hosts of their key their leases.
func (p *requestPool) full(q *message.Request) bool {
	size := len(q.Frame().Raw())
	return p.quota.full(q.Client, size) && (p.quota.fullLending(q.Client, size, p.quota.p.PendingCount/8*5) || !p.isRenewal(q))
}

// refused notes that a client ran into the quota.
func (p *requestPool) refused(client auth.PublicKey) {
	if p.quota.holds(client) {
		p.busy[client] = true
	}
}

// admits reports whether there is room for a request from a client or from a peer.
//
// A backup times every request that it forwards, and the client may have used up its quota at the
// primary with others. So the primary takes another quota of each client from each peer, as far
// as the bounds of the whole pool allow. Each peer has places that nobody else can use up [I7, I9].
func (p *requestPool) admits(q *message.Request, from int, primary bool) bool {
	if full := p.full(q); !full || from < 0 {
		return !full
	}
	all, own, places := p.guests(from, q.Client)
	if all.count == 0 {
		return true
	}
	limits, total, size := p.quota.p, p.quota.total, len(q.Frame().Raw())
	return primary && own.count < limits.ClientCount && own.size+size <= limits.ClientSize &&
		(places < p.peerPlaces() && total.count < limits.PendingCount || total.count+p.quota.reserved() < limits.PendingCount) &&
		(all.size+size <= message.RequestCeiling || total.size+size <= limits.PendingSize-limits.PendingSize/quotaReserve)
}

// peerPlaces returns how many places a primary keeps for each peer.
func (p *requestPool) peerPlaces() int { return p.quota.reserved() / int(p.n) }

// add takes a request that the pool admits.
func (p *requestPool) add(q *message.Request, now message.Ticks, from int) *entry {
	e := &entry{request: q, arrived: now}
	if p.full(q) {
		e.guest = from + 1
	} else {
		e.borrowed = p.quota.exhausted(q.Client)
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
func (p *requestPool) markProposed(requests []*message.Request, seq message.Seq, now message.Ticks) {
	for _, q := range requests {
		if e := p.find(q); e != nil && (!e.proposed || seq < e.at) {
			e.proposed, e.at, e.excess = true, seq, false
			p.release(e, now)
		}
	}
}

// release ends a request's wait for its holders. It counts as having arrived now.
func (p *requestPool) release(e *entry, now message.Ticks) {
	if e.waiting && !e.gone && !e.excess {
		at := slices.Index(p.order, e)
		e.waiting, e.arrived, p.order = false, now, append(slices.Delete(p.order, at, at+1), e)
	}
}

// executed removes the requests of a slot, and calls each for those that were pending.
func (p *requestPool) executed(seq message.Seq, requests []*message.Request, judge func(*message.Request) Admission, each func(auth.PublicKey)) {
	if len(requests) == 0 {
		return
	}
	head, first := requests[0], p.find(requests[0])
	var executable []*message.Request
	for _, q := range requests {
		e := p.find(q)
		if e == nil {
			if p.left[keyOf(q)].postponed { // in an earlier slot
				delete(p.left, keyOf(q))
			}
			continue
		}
		each(q.Client)
		d := departure{entry: e}
		if head.Client == q.Client {
			e.fair = first != nil && first.arrived <= e.arrived
			if !e.fair && e.postponed {
				if executable == nil {
					executable = executableOf(requests, judge)
				}
				d.batch = executable
			}
		} else {
			// A head that was not pending counts only if it may execute. Otherwise a
			// key made up for each batch would always have the next turn.
			e.fair = p.led[head.Client] <= p.led[q.Client] && (first != nil || judge(head) == Admissible)
		}
		if e.behind == seq {
			e.fair, d.batch = true, nil
		}
		p.left[keyOf(q)] = d
		if e.request.Frame().Digest() != q.Frame().Digest() {
			p.discard(e) // another request used its number
		} else {
			p.remove(keyOf(q))
		}
	}
	p.led[head.Client] = max(p.led[head.Client], seq)
}

// executableOf returns the requests of a batch that the host will not skip.
func executableOf(requests []*message.Request, judge func(*message.Request) Admission) []*message.Request {
	seen := map[requestKey]bool{}
	return slices.DeleteFunc(slices.Clone(requests), func(q *message.Request) bool {
		repeated := seen[keyOf(q)]
		seen[keyOf(q)] = true
		return repeated || judge(q) != Admissible
	})
}

// spentByOwnClient reports whether the last request that ran before a postponed one was of the same client.
func (p *requestPool) spentByOwnClient(q *message.Request, batch []*message.Request) bool {
	first := slices.IndexFunc(batch, func(x *message.Request) bool { return p.left[keyOf(x)].postponed })
	return first > 0 && batch[first-1].Client == q.Client
}

// yieldsTo reports whether a client may begin a batch ahead of a request, and counts that if it is
// the request's own. That client may have given the primary its requests in another order, or others
// altogether. The primary holds at most one quota of them from each member.
func (p *requestPool) yieldsTo(e *entry, client auth.PublicKey) bool {
	if client != e.request.Client {
		return p.led[client] <= p.led[e.request.Client]
	}
	yields := e.yields < int(p.n)*p.quota.p.ClientCount
	e.yields++
	return yields
}

// requeue takes back a request that the host postponed, with its age unchanged. It
// returns nil if the request was not pending here, or is pending again.
func (p *requestPool) requeue(q *message.Request, now message.Ticks) *entry {
	old := p.left[keyOf(q)]
	old.postponed = true
	p.left[keyOf(q)] = old
	if old.entry == nil || p.find(q) != nil {
		return nil
	}
	e := *old.entry
	e.gone, e.proposed, e.waiting, e.excess, e.postponed = false, false, false, false, true
	if p.spentByOwnClient(q, old.batch) && p.yieldsTo(&e, q.Client) {
		e.fair, e.yielded = true, now
	}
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
func (p *requestPool) discardExecuted(judge func(*message.Request) Admission) {
	for _, e := range slices.Clone(p.order) {
		if !e.gone && judge(e.request) == Executed {
			p.discard(e)
		}
	}
}

// compact expires what is known of clients, and calls keep for every pending request.
func (p *requestPool) compact(low message.Seq, keep func(*message.Request)) {
	p.dropGone() // they would keep their requests alive outside every quota [I7]
	for _, e := range p.order {
		keep(e.request)
	}
	p.discarded = 0
	clear(p.late)
	clear(p.busy)
	maps.DeleteFunc(p.led, func(c auth.PublicKey, seq message.Seq) bool { return seq+p.quota.p.Log <= low && !p.quota.holds(c) })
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
		p.dropGone()
	}
}

func (p *requestPool) dropGone() {
	p.order, p.gone = slices.DeleteFunc(p.order, func(e *entry) bool { return e.gone }), 0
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

// guests counts the unproposed requests in the places of a replica: all, and those of one client.
// places includes the proposed ones.
func (p *requestPool) guests(id int, client auth.PublicKey) (all, own usage, places int) {
	for _, e := range p.order {
		if e.guest != id+1 || e.gone {
			continue
		}
		places++
		if e.proposed {
			continue
		}
		size := len(e.request.Frame().Raw())
		all = usage{all.count + 1, all.size + size}
		if e.request.Client == client {
			own = usage{own.count + 1, own.size + size}
		}
	}
	return all, own, places
}

// turn says who comes first in a batch (see overload). The zero value is for groups without announcements.
type turn struct {
	seq       message.Seq
	rationing bool       // every client competes to begin it, not only those with a postponed request
	peer      quorum.Set // all that this member has handed over comes next
	backups   quorum.Set
}

// leader returns an eligible request of the client that began a batch longest ago, or nil. That is its
// oldest, unless a backup has handed over another.
func (p *requestPool) leader(backups quorum.Set, eligible func(*entry) bool) (first *entry) {
	precedes := func(e *entry) bool {
		if e.request.Client == first.request.Client {
			return e.by&backups != 0 && first.by&backups == 0
		}
		return p.led[e.request.Client] < p.led[first.request.Client]
	}
	for _, e := range p.order {
		if !e.gone && !e.proposed && (first == nil || precedes(e)) && eligible(e) {
			first = e
		}
	}
	return first
}

// pickFirst takes the requests whose turn it is. While batches overflow, clients take turns to begin those
// that nothing else claims, so that a client's wait does not grow with the queues of the others.
func (p *requestPool) pickFirst(t turn, admissible, take func(*entry) bool) {
	overflowed, claimed := p.overflowed, false
	p.overflowed = false
	if e := p.leader(t.backups, func(e *entry) bool { return (e.postponed || t.rationing) && admissible(e) }); e != nil {
		claimed = take(e)
	}
	for _, e := range p.order {
		if e.by&t.peer != 0 && !e.gone && !e.proposed && admissible(e) {
			if !take(e) {
				return
			}
			claimed = true
		}
	}
	if claimed || !overflowed || t.seq == 0 {
		return
	}
	if e := p.leader(t.backups, admissible); e != nil {
		take(e)
		p.led[e.request.Client] = t.seq
	}
}

// pick chooses up to count requests of together size bytes for the next
// batch, but always one: first those whose turn it is, then the guest or the oldest relayed of each
// replica, then some renewals, then clients in turn by arrival.
func (p *requestPool) pick(count, size int, t turn, admissible func(*entry) bool) []*entry {
	var out []*entry
	take := func(e *entry) bool {
		length := len(e.request.Frame().Raw())
		if len(out) == count || len(out) > 0 && length > size {
			p.overflowed = true
			return false
		}
		e.proposed = true
		size -= length
		out = append(out, e)
		return true
	}
	p.pickFirst(t, admissible, take)
	var relayed quorum.Set
	for _, guests := range []bool{true, false} {
		for _, e := range p.order {
			if (e.guest != 0 || !guests) && e.by&^relayed != 0 && !e.gone && !e.proposed && admissible(e) {
				relayed |= e.by
				take(e)
			}
		}
	}
	p.pickRenewals(count/2, admissible, take)
	p.pickInTurns(admissible, take)
	return out
}

// pickInTurns passes over the requests by arrival, and takes one of each client in each pass, until take refuses.
func (p *requestPool) pickInTurns(admissible, take func(*entry) bool) {
	for clients := len(p.quota.each); clients > 0; {
		taken := map[auth.PublicKey]bool{}
		var served *auth.PublicKey // in taken; spares a lookup for each request of a key that has thousands
		for _, e := range p.order {
			c := &e.request.Client
			if e.gone || e.proposed || served != nil && *c == *served {
				continue
			}
			if !taken[*c] {
				if !admissible(e) {
					continue
				}
				if !take(e) {
					return
				}
				taken[*c] = true
			}
			if served = c; len(taken) == clients {
				break
			}
		}
		clients = len(taken)
	}
}

// unpropose makes every request eligible again: a new view began.
func (p *requestPool) unpropose() {
	for _, e := range p.order {
		e.proposed, e.relayed, e.forwarded, e.passed, e.due = false, 0, 0, 0, 0
	}
}
