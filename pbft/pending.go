package pbft

import (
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
	proposed bool       // in a batch of the present view
	at       Seq        // the first slot voted for that has it, if proposed
	relayed  Ticks      // sent to all then, at half its time or later; 0: not yet
	by       quorum.Set // relayed here by these replicas
	guest    int        // of the replica with this id, minus 1, beyond the room for others; 0: not
	passed   int        // slots that count against the primary (overtaken)
	urged    Ticks      // sent to a primary that is slow then; 0: not
	put      bool       // off, behind others that cost too much
	turn     Ticks      // since then, behind one whose turn it was
	fair     bool       // its last batch began with a client whose turn it was
	gone     bool
	fit      Seq // admissible after this slot, plus 1: not judged again until another executes
}

// propose notes a slot that has the request.
func (e *entry) propose(seq Seq) {
	if !e.proposed || seq < e.at {
		e.at = seq
	}
	e.proposed = true
}

// pending are the admissible requests that have not executed, in order of
// arrival: at most Params.PendingCount and PendingSize in all and ClientCount
// and ClientSize of one client, and beside them one per relaying replica.
type pending struct {
	p     *Params
	byKey map[requestKey]*entry
	order []*entry // by arrival; may hold gone entries until the next sweep
	gone  int
	size  int
	each  map[auth.PublicKey]share
	led   map[auth.PublicKey]Seq // last slot that began with a request of a client: of those that have some, or that led of late
}

type share struct{ count, size int }

// refused notes a client that has requests here, and asked for more than there is room for.
func (r *Replica) refused(client auth.PublicKey) {
	if r.pending.each[client].count > 0 {
		r.busy[client] = true
	}
}

func newPending(p *Params) pending {
	return pending{p: p, byKey: map[requestKey]*entry{}, each: map[auth.PublicKey]share{}, led: map[auth.PublicKey]Seq{}}
}

// crowded tells whether there is no room in all for one more of a client that has a
// share already, given how many are held and their bytes with it. The last
// sixteenth is for clients that have none: else a few could keep all others out.
func crowded(p *Params, count, size int, of share) bool {
	if of.count > 0 {
		count, size = count+p.PendingCount/16, size+p.PendingSize/16
	}
	return count >= p.PendingCount || size > p.PendingSize
}

// full tells whether there is no room for a request.
func (p *pending) full(q *Request) bool {
	size, of := len(q.Frame().Raw()), p.each[q.Client]
	return crowded(p.p, len(p.byKey), p.size+size, of) || of.count >= p.p.ClientCount || of.size+size > p.p.ClientSize
}

// add takes a request in that came from a client or from replica from. It returns nil if
// there is no room: beyond it, each replica has a place for one that is in no batch yet.
func (p *pending) add(q *Request, now Ticks, from int) *entry {
	size, of := len(q.Frame().Raw()), p.each[q.Client]
	e := &entry{request: q, arrived: now}
	if p.full(q) {
		if from < 0 || p.hasGuest(from) {
			return nil
		}
		e.guest = from + 1
	}
	p.byKey[keyOf(q)] = e
	p.order = append(p.order, e)
	p.size += size
	p.each[q.Client] = share{of.count + 1, of.size + size}
	return e
}

// postponed takes a request back that was ordered behind others that cost too much. It is as
// old as before, and the next to be proposed: a primary that does this to the oldest again and
// again is left.
func (r *Replica) postponed(q *Request) {
	old := r.left[keyOf(q)]
	if old == nil || r.pending.byKey[keyOf(q)] != nil {
		return
	}
	e := *old
	e.gone, e.proposed, e.put, e.fit = false, false, true, r.ordered+1
	e.by.Add(r.self)
	if e.fair || e.turn == 0 {
		e.turn = r.now
	}
	oldest := r.pending.oldest()
	if !e.fair && (oldest == nil || oldest.arrived >= e.arrived) && e.relayed != 0 &&
		r.now > max(max(e.arrived, r.start)+r.timeout, e.relayed+r.timeout/2) {
		e.passed++
	}
	r.pending.back(&e)
	r.store.keepRequest(e.request)
}

// inTurn reports whether it was the turn of the request with which a batch begins, rather
// than of e behind it. first is its entry, nil if it is not pending here: then it counts only
// if it may execute, or a key made for the batch would always be next.
func (r *Replica) inTurn(q *Request, first, e *entry) bool {
	switch {
	case q.Client == e.request.Client:
		return first != nil && first.arrived <= e.arrived
	case r.pending.led[q.Client] > r.pending.led[e.request.Client]:
		return false
	}
	return first != nil || r.judge.Judge(q, max(r.agreed, r.wall)) == Admissible
}

// back puts an entry where its age belongs.
func (p *pending) back(e *entry) {
	k, size := keyOf(e.request), len(e.request.Frame().Raw())
	of := p.each[k.client]
	p.byKey[k], p.each[k.client] = e, share{of.count + 1, of.size + size}
	p.size += size
	at := 0
	for at < len(p.order) && (p.order[at].gone || p.order[at].arrived <= e.arrived) {
		at++
	}
	p.order = slices.Insert(p.order, at, e)
}

// remove drops the request with this key, if it is there.
func (p *pending) remove(k requestKey) {
	e := p.byKey[k]
	if e == nil {
		return
	}
	delete(p.byKey, k)
	e.gone = true
	p.gone++
	size, of := len(e.request.Frame().Raw()), p.each[k.client]
	p.size -= size
	if of.count == 1 {
		delete(p.each, k.client)
	} else {
		p.each[k.client] = share{of.count - 1, of.size - size}
	}
	if p.gone > len(p.order)/2 {
		kept := p.order[:0]
		for _, e := range p.order {
			if !e.gone {
				kept = append(kept, e)
			}
		}
		clear(p.order[len(kept):])
		p.order, p.gone = kept, 0
	}
}

// oldest returns the pending request that arrived first, or nil.
func (p *pending) oldest() *entry {
	for _, e := range p.order {
		if !e.gone {
			return e
		}
	}
	return nil
}

// hasGuest reports whether the place of a replica is taken.
func (p *pending) hasGuest(id int) bool {
	return slices.ContainsFunc(p.order, func(e *entry) bool { return e.guest == id+1 && !e.gone && !e.proposed })
}

// pick chooses up to count requests of together size bytes for the next
// batch, but always one: first the guest or the oldest relayed of each replica, then
// clients in turn by arrival.
func (p *pending) pick(count, size int, admissible func(*entry) bool) []*entry {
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
		if e.put && !e.gone && !e.proposed && (first == nil || p.led[e.request.Client] < p.led[first.request.Client]) && admissible(e) {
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
func (p *pending) unpropose() {
	for _, e := range p.order {
		e.proposed, e.relayed, e.urged, e.passed = false, 0, 0, 0
	}
}
