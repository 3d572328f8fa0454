package session

import (
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A quorum usually spans several zones, but f+1 replicas can be next door. f+1 equal answers include a correct
// replica's, so their result is real. It can be old, however, because that replica may lag. A stale read bounds its age:
//
//  1. A renewal is a question to all replicas. Each claims the slot that it has executed after its read barrier,
//     and the q-th smallest claim covers every write that was acknowledged before the question was sent [I8].
//  2. A read's horizon is the higher of that slot and the slot of the client's own last request to the group. It
//     exists only if the renewal began at most MaxAge before the read. Otherwise the read needs a quorum, and renews.
//  3. f+1 equal answers from the horizon or later end the read. If they differ, the same replicas are first asked for
//     the higher of their slots, and then the others for their present state.
//  4. After half of MaxAge, the next read's question is a renewal. That read still ends on f+1 answers.
//
// The questions of step 3 are early: they name the horizon, and replicas do not wait for the slots after it. The answers
// are therefore no claims, neither for a renewal nor for an indexed read of the same session.
//
// For example, MaxAge is 5 s. At 0 s four replicas claim slots 40, 41, 43 and 9,000, which gives 43. At 1 s the
// client writes in slot 50. At 2 s a replica that has stopped at slot 45 and a liar give the same old value, but
// the first cannot claim slot 50, so others are asked. A liar that claims too much makes reads slow, and never wrong.

// Instant is a moment on the client's two clocks, each from an origin of the driver's choice. A monotonic
// clock can stand still while its host is suspended, and a wall clock can be set back.
type Instant struct{ Monotonic, Wall time.Duration }

// since returns the greater of the two clocks' differences.
func (t Instant) since(earlier Instant) time.Duration {
	return max(t.Monotonic-earlier.Monotonic, t.Wall-earlier.Wall)
}

// AnyAge as a MaxAge accepts every state from the client's last request to the group on, and needs no renewal.
const AnyAge time.Duration = 1<<63 - 1

// Staleness says how old a state a read accepts.
type Staleness struct {
	Began  Instant       // when the read was called
	MaxAge time.Duration // the result has every write that was acknowledged more than this before Began

	// Era must differ from that of earlier reads if the client's own writes may be in another group or slot than its
	// sessions know: it has learnt of a change of routes, or of a commit whose part got no reply.
	Era uint64
}

// Recency is what a client knows of how far one group has come. The zero value knows nothing. Sessions may
// share it if they share a clock and are not used concurrently.
type Recency struct {
	members *message.Config // slots of other groups and epochs say nothing about these
	era     uint64
	resets  uint64 // how often it has forgotten everything

	wrote    message.Seq // the highest slot of the client's requests; 0: none is known
	wroteAll bool        // one of those was launched after the last reset, so its slot follows the forgotten ones

	current renewal // it has q claims, and further ones can still lower its slot
	next    renewal // it is under way
}

// launchPoint is what a request keeps of the moment when it was first sent.
type launchPoint struct {
	resets    uint64 // of the session's Recency
	elsewhere bool   // the session had other members
}

// renewal collects the claims in the answers to one question.
type renewal struct {
	nonce    uint64
	began    Instant       // no later than the question was sent
	giveUpAt message.Ticks // then another may take its place; 0: there is no renewal
	answered quorum.Set
	claims   []message.Seq // ascending; one for each that has answered
}

// staleRead is the state of a stale read. The zero value is that of any other read.
type staleRead struct {
	Staleness
	on     bool        // it has a horizon, which is in reading.after
	renews bool        // its next question should be a renewal
	wrote  message.Seq // Recency.wrote when it began

	slot      message.Seq // by step 3: that it has asked for; 0: it has not
	replicas  quorum.Set  // by step 3: that its next question is for
	claimants quorum.Set  // by step 3: on whose word alone that slot rests; empty: it is certain
}

// ShareRecency makes the session use and add to what other sessions know of its group's progress. Stale reads see
// the writes of the sessions that share r. It lasts until Follow.
func (c *Client) ShareRecency(r *Recency) { c.recency = r }

// allowStale lets f+1 replicas answer a new read, if the session knows a horizon that is recent enough.
func (c *Client) allowStale(d *reading, s Staleness) {
	r := c.recency
	r.enter(c.cfg, s.Era)
	d.stale = staleRead{Staleness: s, wrote: r.wrote}
	slot, known := r.wrote, r.wroteAll
	if s.MaxAge != AnyAge {
		q := c.cfg.Size().Quorum()
		if !r.current.covers(s, q) && r.next.covers(s, q) {
			r.advance()
		}
		known = r.current.covers(s, q)
		d.stale.renews = !known || s.Began.since(r.current.began) > s.MaxAge/2
		if known {
			slot = max(slot, r.current.claims[q-1])
		}
	}
	if known {
		d.stale.on, d.after = true, Horizon{members: c.cfg, seq: slot}
	}
}

// mayBeEarly reports whether a read's next question is one of step 3. After those, the read may need claims, or wait
// for the end of a lock. A question for a worker has no room for a horizon.
func (d *reading) mayBeEarly() bool {
	fits := !d.indexing.point.Long && len(d.op)+message.HorizonBytes <= message.MaxIndexedBytes
	return d.stale.on && (d.nonce == 0 || d.stale.replicas != 0) && fits
}

// highestHorizon returns the slot that an early question waits for. It must cover each read, because q equal answers
// end one whatever their slots. A correct replica among those has prepared each acknowledged write, and waits for it
// if the horizon includes it [I8].
func highestHorizon(reads []*reading) (slot message.Seq) {
	for _, d := range reads {
		slot = max(slot, d.after.seq)
	}
	return slot
}

// enter forgets everything if the members or the era have changed. A renewal that is sent afterwards covers it all.
func (r *Recency) enter(members *message.Config, era uint64) {
	if r.members != members || r.era != era {
		r.reset(members, era)
	}
}

func (r *Recency) reset(members *message.Config, era uint64) {
	*r = Recency{members: members, era: era, resets: r.resets + 1}
}

// noteRequest takes the slot in which a request of the client has executed. Cached replies move with their
// keyspace, so the slot of a request that was also sent to other members may be one of another group.
func (r *Recency) noteRequest(members *message.Config, slot message.Seq, launched launchPoint) {
	if launched.elsewhere {
		r.reset(members, r.era)
		return
	}
	r.enter(members, r.era)
	r.wrote = max(r.wrote, slot)
	r.wroteAll = r.wroteAll || launched.resets == r.resets
}

// renew makes a new question a renewal, and reports true, if one of its reads wants that and none is under way.
func (c *Client) renew(reads []*reading, nonce uint64) bool {
	r, renewed := c.recency, false
	for _, d := range reads {
		wanted := d.stale.renews && r.members == c.cfg && r.era == d.stale.Era
		if wanted && c.now >= r.next.giveUpAt {
			r.next, renewed = renewal{nonce: nonce, began: d.stale.Began, giveUpAt: c.now + c.p.RetryMax}, true
		}
		d.stale.renews = false
	}
	return renewed
}

// noteAnswer takes the claim of an answer to a renewal, also if no read waits for it any more.
func (r *Recency) noteAnswer(members *message.Config, from int, a *message.ReadAnswer) {
	if r.members != members || len(a.Items) == 0 {
		return
	}
	r.current.add(from, a)
	r.next.add(from, a)
	// The earlier renewal serves until it expires, or f+1 claims show that the new slot is no liar's invention.
	claims, size := r.next.claims, members.Size()
	if len(claims) >= size.Quorum() && claims[len(claims)-size.Weak()] >= claims[size.Quorum()-1] {
		r.advance()
	}
}

func (r *Recency) advance() { r.current, r.next = r.next, renewal{} }

// covers reports whether a renewal has q claims, and is recent enough for a read.
func (x *renewal) covers(s Staleness, q int) bool {
	return len(x.claims) >= q && s.Began.since(x.began) <= s.MaxAge
}

func (x *renewal) add(from int, a *message.ReadAnswer) {
	if x.giveUpAt == 0 || a.Nonce != x.nonce || x.answered.Has(from) {
		return
	}
	x.answered.Add(from)
	at, _ := slices.BinarySearch(x.claims, a.Seq)
	x.claims = slices.Insert(x.claims, at, a.Seq)
}

// catchUp is step 3 for a first round whose answers do not agree. It reports false if only other replicas can help.
// A range that is too long for the replicas' loops goes to their workers in the same way.
func (c *Client) catchUp(d *reading) bool {
	if !d.stale.on || d.stale.slot != 0 || d.indexing.point.Long || len(d.op) > message.MaxIndexedBytes {
		return false
	}
	answered := d.answerCount()
	read := d.countFirst(func(a *readVote) bool { return a.Kind == message.ReadRows })
	refused := d.countFirst(func(a *readVote) bool { return a.Kind == message.ReadRefused })
	long := refused == answered && d.indexing.on
	if read < answered && !long {
		return false
	}
	if answered < d.first.replicas.Len() {
		return true
	}
	slot := d.stale.wrote // unlike the rest of the horizon, it cannot be a liar's invention
	for _, a := range d.answers {
		if a != nil {
			slot = max(slot, a.seq)
		}
	}
	behind := d.hasVote(func(a *readVote) bool { return a.seq < slot })
	if slot < d.after.seq || (!behind && !long) {
		return false
	}
	d.stale.slot, d.stale.replicas = slot, d.first.replicas
	if claimants := d.reaching(slot); slot > d.stale.wrote && claimants.Len() < c.cfg.Size().Weak() {
		d.stale.claimants = claimants
	}
	if long {
		d.useWorkers()
	}
	c.requeue(d)
	return true
}

// reaching returns the replicas whose answers claim a slot or a later one.
func (d *reading) reaching(slot message.Seq) (replicas quorum.Set) {
	for id, a := range d.answers {
		if a != nil && a.seq >= slot {
			replicas.Add(id)
		}
	}
	return replicas
}
