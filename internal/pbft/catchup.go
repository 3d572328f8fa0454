package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// catchUp tracks how far the other replicas have executed, and decides how this one
// closes a gap. Statuses are unsigned, so a statement counts only once f+1 peers make
// it. A replica that lags replays slots on f+1 equal claims; when its peers no longer
// keep the next slot, it needs a state transfer.
//
// After every start the replica is joining: it does not vote until a quorum has
// answered its status request, and so has shown it any vote that it forgot (D6).
type catchUp struct {
	p     *message.Params
	n     quorum.Size
	self  int
	peers []peer // by replica

	joining bool
	counter uint64     // identifies this start in status requests and their answers
	answers quorum.Set // who has answered since this start

	askAt      message.Ticks // next status request; 0: none
	askGap     message.Ticks
	prefetched message.Ticks // when content was last fetched ahead of execution

	stuck   message.Seq   // slot for which f+1 equal claims do not come; 0: none
	stuckAt message.Ticks // since then
	behind  bool          // a state transfer is needed
}

// peer is what another replica says of itself. None of it is trusted alone.
type peer struct {
	executed message.Seq
	base     message.Seq   // claims[i] is said to be executed at base+1+i
	claims   []wire.Digest // at most MaxClaims
	answered bool          // base and claims are set
	full     bool          // its disk is full

	upToDateBefore message.Ticks // see Replica.UpToDate
}

func (p *peer) claim(seq message.Seq) (wire.Digest, bool) {
	if seq <= p.base || seq > p.base+message.Seq(len(p.claims)) {
		return wire.Digest{}, false
	}
	return p.claims[seq-p.base-1], true
}

// lag says what proves that a replica is behind the others.
type lag uint8

const (
	lagNone      lag = iota
	lagReported      // the statuses of f+1 peers
	lagCertified     // a stable certificate
)

// claimWait is how long the last peers' claims are awaited, in units of Params.StatusMin.
const claimWait = 4

func newCatchUp(p *message.Params, n quorum.Size, self int, counter uint64) catchUp {
	c := catchUp{p: p, n: n, self: self, peers: make([]peer, n), joining: true, counter: counter, askGap: p.StatusMin}
	c.answers.Add(self)
	return c
}

// observe records a peer's status, and reports whether the peer has executed more.
func (c *catchUp) observe(from int, s *message.Status) (advanced bool) {
	p := &c.peers[from]
	advanced, p.full = s.Executed > p.executed, s.Full
	c.reached(from, s.Executed)
	if !s.Ask {
		p.base, p.claims, p.answered = s.Base, s.Claims, true
		if s.Counter == c.counter {
			c.answers.Add(from)
		}
	}
	return advanced
}

// reached records that a peer says it has executed seq.
func (c *catchUp) reached(id int, seq message.Seq) {
	c.peers[id].executed = max(c.peers[id].executed, seq)
}

// finishJoining reports true once, when q replicas, this one included, have answered.
func (c *catchUp) finishJoining() bool {
	done := c.joining && c.answers.Len() >= c.n.Quorum()
	c.joining = c.joining && !done
	return done
}

// slowest is the highest slot up to limit that all peers say they executed.
func (c *catchUp) slowest(limit message.Seq) message.Seq {
	for id := range c.peers {
		if id != c.self {
			limit = min(limit, c.peers[id].executed)
		}
	}
	return limit
}

// witnessed is the highest slot that f+1 peers say they executed.
func (c *catchUp) witnessed() message.Seq {
	return vouched(c.n, c.self, func(id int) message.Seq { return c.peers[id].executed })
}

// vouched returns the highest value that f+1 replicas other than self have reached.
func vouched[T message.Seq | message.View | message.Ticks](n quorum.Size, self int, of func(id int) T) T {
	values := make([]T, n) // 0 for self
	for id := range values {
		if id != self {
			values[id] = of(id)
		}
	}
	slices.Sort(values)
	return values[len(values)-n.Weak()]
}

func (c *catchUp) lag(executed, stable message.Seq) lag {
	switch {
	case stable > executed:
		return lagCertified
	case c.witnessed() > executed:
		return lagReported
	}
	return lagNone
}

// claimed returns the batch that f+1 other replicas say was executed at seq:
// one of them is correct.
func (c *catchUp) claimed(seq message.Seq) (wire.Digest, int, bool) {
	for i := range c.peers {
		d, ok := c.peers[i].claim(seq)
		if !ok {
			continue
		}
		votes := 0
		for j := range c.peers {
			if other, ok := c.peers[j].claim(seq); ok && other == d {
				votes++
			}
		}
		if votes >= c.n.Weak() {
			return d, i, true
		}
	}
	return wire.Digest{}, 0, false
}

// batches calls keep for every batch that a peer claims. Only those that are to be replayed retain requests.
func (c *catchUp) batches(executed message.Seq, keep content.Keep) {
	for i := range c.peers {
		for at, d := range c.peers[i].claims {
			seq, replay := c.peers[i].base+1+message.Seq(at), false
			if seq > executed {
				agreed, _, _ := c.claimed(seq)
				replay = agreed == d
			}
			keep(d, replay)
		}
	}
}

// executed ends the wait for claims once execution has reached the stable checkpoint.
func (c *catchUp) executed(seq, stable message.Seq) {
	if seq >= stable {
		c.stuck = 0
	}
}

// giveUpReplay reports true when the replica comes to need a state transfer: q−1 peers
// have answered, which may be all that are up, and still no f+1 of them claim the same next slot.
// The other answers may be a round trip later.
func (c *catchUp) giveUpReplay(now, roundTrip message.Ticks, executed, stable message.Seq) bool {
	if c.behind || stable <= executed {
		c.stuck = 0
		return false
	}
	if _, _, ok := c.claimed(executed + 1); ok {
		return false
	}
	gone, able, late := 0, 0, 0
	for id := range c.peers {
		p := &c.peers[id]
		if _, ok := p.claim(executed + 1); ok {
			able++ // though perhaps it lies
		} else if id != c.self && p.base > executed {
			gone++
		} else if id != c.self && p.answered && p.base == executed {
			late++ // as late as this replica
		}
	}
	if gone == 0 || able+gone+late < c.n.Quorum()-1 {
		return false
	}
	if c.stuck == 0 || executed+1 >= c.stuck+c.p.Window { // a liar could restart a wait for each slot for ever
		c.stuck, c.stuckAt = executed+1, now
	}
	c.behind = able+gone == int(c.n)-1 || now >= c.stuckAt+roundTrip+claimWait*c.p.StatusMin
	return c.behind
}

// mayPrefetch reports true once a tick.
func (c *catchUp) mayPrefetch(now message.Ticks) (first bool) {
	first, c.prefetched = c.prefetched != now, now
	return first
}

// resetBackoff cancels the next status request.
func (c *catchUp) resetBackoff() { c.askAt, c.askGap = 0, c.p.StatusMin }

// askAfter schedules the next status request the shortest pause after t.
func (c *catchUp) askAfter(t message.Ticks) { c.askAt, c.askGap = t+c.p.StatusMin, c.p.StatusMin }

// askDue reports whether a status request is due, and schedules the next with back-off.
func (c *catchUp) askDue(now message.Ticks) bool {
	due := c.askAt != 0 && now >= c.askAt
	if due {
		c.askGap = flow.Backoff(c.askGap, c.p.StatusMin, c.p.StatusMax)
	}
	if due || c.askAt == 0 {
		c.askAt = now + c.askGap
	}
	return due
}
