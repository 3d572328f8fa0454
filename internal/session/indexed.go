package session

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// An indexed read is etcd's ReadIndex for replicas that may lie. Under writes, q replicas are rarely at
// the same revision, so a read that needed q equal answers would nearly always be ordered. Instead:
//
//  1. The client sends the read to q replicas or more. Each answers after its read barrier, and thereby claims
//     to have executed some slot.
//  2. The horizon is the q-th smallest claim. Among the q replicas that claimed no more, one is correct and
//     had executed every write that was acknowledged or read before. Any state from there on is recent enough.
//  3. f+1 equal answers from the horizon or later end the read, because one of them is correct. Often the
//     answers of step 1 suffice. Otherwise the client asks again, for the state after that very slot.
//
// For example, four replicas claim slots 40, 41, 43 and 9,000. The horizon is 43. The first two wait until
// they have executed it, the third reads its past if it has moved on, and the liar's claim changes nothing.
//
// Replicas refuse a long read in step 1. Step 3 then goes to f+1 of them, which run it in their workers.
// busy.go has the rules for replicas that have no time for a read.
//
// A service keeps no past, so a replica answers its query from the state that it has then. Under writes, step 3
// therefore goes to all replicas at once, and is repeated until f+1 have read alike or half of the time is used.

const (
	maxRounds = 6 // questions after which an indexed read is ordered
	maxMisses = 2 // or of which f+1 replicas could not read the state that was asked for

	workerRetries = 5 * pageRetries // see awaitWorkers; longer than a replica lets a read wait for a worker
)

// claim is the last slot that a replica had executed when it answered a question.
type claim struct {
	question uint64
	slot     message.Seq
}

// indexing is the state of an indexed read. The zero value is that of any other read.
type indexing struct {
	on       bool
	since    uint64 // its first question; answers to that and to later ones are claims. 0: there was none
	point    message.ReadPoint
	doubtful bool // perhaps only liars have claimed point.Slot
	long     bool // it needs a worker, although its present question may be a short one

	rounds, misses int
	backoff

	query   bool          // see IndexedQuery
	orderAt message.Ticks // of a query: the rest of its time is kept for ordering it
}

// firstIndexing returns the state in which a new read of some kind begins.
func (d *reading) firstIndexing(kind ReadKind) indexing {
	if kind == PlainRead || len(d.op) > message.MaxIndexedBytes || d.tooCostly {
		return indexing{}
	}
	x := indexing{on: true, long: d.continues, point: message.ReadPoint{Long: d.continues}}
	if kind == IndexedQuery {
		x.query, x.orderAt = true, d.queued+(d.deadline-d.queued)/2
	}
	return x
}

// noteClaim takes the claim of an answer to a question of this session.
func (c *Client) noteClaim(from int, question uint64, a *message.ReadAnswer) {
	if s := &c.senders[from]; len(a.Items) > 0 && question >= s.claim.question {
		s.claim = claim{question, a.Seq}
	}
}

// claimedHorizon returns the q-th smallest slot that the replicas have claimed since a read began [I8], if q have.
// It is reached if f+1 have claimed it or a later one, because then a correct replica has executed it.
func (c *Client) claimedHorizon(d *reading) (slot message.Seq, reached, ok bool) {
	slots := make([]message.Seq, 0, quorum.MaxN)
	for i := range c.senders {
		if x := c.senders[i].claim; d.indexing.since != 0 && x.question >= d.indexing.since {
			slots = append(slots, x.slot)
		}
	}
	size := c.cfg.Size()
	if len(slots) < size.Quorum() {
		return 0, false, false
	}
	slices.Sort(slots)
	slot = slots[size.Quorum()-1]
	return slot, slots[len(slots)-size.Weak()] >= slot, true
}

// lowerHorizon keeps the lowest horizon that the claims have ever given for an indexed read.
func (c *Client) lowerHorizon(d *reading) {
	if slot, _, ok := c.claimedHorizon(d); ok && (d.after.members != c.cfg || slot < d.after.seq) {
		d.after = Horizon{members: c.cfg, seq: slot}
	}
}

// aim chooses the slot for the next question of an indexed read. It takes the newest claims, because
// replicas know only their recent past.
func (c *Client) aim(d *reading) {
	slot, reached, ok := c.claimedHorizon(d)
	if d.indexing.resumeAt != 0 { // the claims are as old as the pause
		slot, ok, d.indexing.resumeAt = 0, false, 0
	}
	d.indexing.point.Slot, d.indexing.doubtful = slot, ok && !reached
	c.lowerHorizon(d)
}

// reviewHorizon asks again if a further claim shows that the slot which a read waits for may never come.
func (c *Client) reviewHorizon(d *reading) {
	if slot, _, ok := c.claimedHorizon(d); ok && slot < d.indexing.point.Slot && d.state == readAsked {
		c.nextRound(d)
	}
}

// indexedVotes sorts the answers to the present question of an indexed read.
type indexedVotes struct {
	answered, open int
	plain          int // by replicas that know no ReadPoint
	refused        int
	missed         int // the read met a lock, or the replica does not know the state after the slot
	busy           int // the replica had no time for the read, or only when that state was too old
}

func (c *Client) countIndexed(d *reading) (v indexedVotes) {
	for id, a := range d.answers {
		if a == nil {
			if !c.isQuiet(id) {
				v.open++
			}
			continue
		}
		v.answered++
		switch asked := d.indexing.point.Slot; {
		case a.IsBusy(), a.empty && d.indexing.long:
			v.busy++
		case a.Kind == message.ReadRetry:
			if !a.crowded {
				v.missed++
			}
		case !a.indexed:
			v.plain++
		case a.Kind == message.ReadRefused:
			v.refused++
		case asked == 0 || a.slotRead <= asked || d.indexing.query:
		case a.slotRead-asked > pastSlots:
			v.busy++
		default:
			v.missed++
		}
	}
	return v
}

// continueIndexed goes on with an indexed read that its answers so far do not end. It reports false if
// the read has stopped being an indexed one.
func (c *Client) continueIndexed(d *reading) bool {
	v, size, x := c.countIndexed(d), c.cfg.Size(), &d.indexing
	_, reached, _ := c.claimedHorizon(d)
	switch refused := v.refused >= size.Weak(); {
	case v.plain >= size.Weak():
		*x = indexing{}
		return false
	case refused && x.point.Long && d.yields:
		d.yield()
	case refused && x.point.Long: // too long for a worker; a plain question ends its page sooner, or is ordered
		*x, d.tooCostly = indexing{}, true
		c.requeue(d)
	case v.answered < size.Quorum():
	case v.open == 0, refused && reached:
		c.retryIndexed(d)
	default: // the others may be down or mute
		d.retryAt = min(d.retryAt, c.now+1+(c.now-d.asked)+c.p.Retry*message.Ticks(x.rounds)+d.allowance(c.now))
		if x.query {
			d.retryAt = min(d.retryAt, x.orderAt)
		}
	}
	return true
}

// nextRound asks again at once, or orders a read that has been asked often enough.
func (c *Client) nextRound(d *reading) {
	v, x := c.countIndexed(d), &d.indexing
	x.rounds++
	if v.missed >= c.cfg.Size().Weak() {
		x.misses++
	}
	switch {
	case x.misses >= maxMisses && d.yields:
		d.yield()
		return
	case x.rounds >= maxRounds || x.misses >= maxMisses:
		c.orderRead(d)
		return
	case v.refused >= c.cfg.Size().Weak() && !x.point.Long:
		d.useWorkers()
		d.again = x.query
	case x.query && c.now+(c.now-d.asked) > x.orderAt: // the next question would take as long as this one
		c.orderRead(d)
		return
	default:
		d.again = x.point.Long || x.rounds > 1
	}
	c.requeue(d)
}

// yield ends a read at the next tick. Ordering it would reserve the locked key, which the separate reads
// that follow do not release.
func (d *reading) yield() { d.yielded, d.deadline = true, 0 }

// useWorkers makes the further questions of an indexed read long ones.
func (d *reading) useWorkers() {
	d.indexing.point.Long, d.indexing.long = true, true
	d.page, d.long = true, true
	d.exact = d.exact || d.yields // or one of only f+1 replicas could lower the revision, which callers compare
}

// awaitWorkers gives an overdue long read the time of a second question, but keeps its nonce. The replicas are
// probably still queuing or running it, and then drop the repetition. A new question would waste that work.
func (c *Client) awaitWorkers(d *reading, out *ClientEffects) {
	for id, a := range d.answers {
		if a == nil {
			out.Sends = append(out.Sends, message.Send{To: id, Frame: d.frame})
		}
	}
	d.again, d.asked, d.retryAt = true, c.now, c.now+workerRetries*c.p.Retry
}

// endEqualReads gives the short result of a long read, such as a count, to the equal reads that wait for their
// turn at the workers. Step 3 holds for each whose horizon the answers have reached, whoever asked for them.
func (c *Client) endEqualReads(d *reading, a *readVote, out *ClientEffects) {
	if !d.indexing.point.Long || len(a.Result) > message.BriefResult {
		return
	}
	c.unread = slices.DeleteFunc(c.unread, func(other *reading) bool {
		equal := other.indexing.on && other.exact && d.exact && bytes.Equal(other.op, d.op)
		if !equal || other.after.members != c.cfg || d.vouching(a, other.after).Len() < c.cfg.Size().Weak() {
			return false
		}
		other.version, other.horizon = a.Version, c.horizon(d, a)
		out.Done = append(out.Done, other.done(slices.Clone(a.Result)))
		return true
	})
}
