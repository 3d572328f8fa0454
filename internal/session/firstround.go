package session

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A question that goes to all replicas costs each of them, although most reads need only q answers, and one that
// has a horizon only f+1. So a question has a first round:
//
//  1. It goes to the nearest reliable replicas that suffice.
//  2. If their answers differ, or one is late, the others get the same question. The answers so far still count.
//  3. A replica for which others had to answer is charged with the lost time (nearest.go).
//
// For example, a client is 1 ms from replicas 0 and 1, 20 ms from 2 and 3, and 60 ms from 4 and 5. A read that
// needs a quorum goes to 0 to 3. If replica 1 has stopped, 4 and 5 are asked after 40 ms, and later reads
// go to 0, 2, 3 and one of those, until replica 1 answers again.

const (
	// lateTicks is how much longer than usual a first round may take. The clock makes that 10 to 20 ms.
	lateTicks = 2
	// disagreementTicks is for how long reads that need a quorum have no first round after the answers to one
	// have differed. Under writes they often do, and the other replicas then save a round trip.
	disagreementTicks = 100
)

// firstRound is the replicas that get a question before the others.
type firstRound struct {
	replicas quorum.Set // empty: all were asked at once
	state    roundState
	until    message.Ticks // when it is late
}

type roundState uint8

const (
	roundOver     roundState = iota // its answers have agreed, or there was none
	roundOpen                       // the others have not been asked
	roundDiffered                   // they were asked because of an answer
	roundLate                       // they were asked for lack of one
)

// firstRoundSize returns how many replicas a read's next question is for at first, or 0 for all.
func (c *Client) firstRoundSize(d *reading) int {
	size := c.cfg.Size()
	switch {
	case d.again:
		return 0
	case d.after.members == c.cfg && (d.page || d.stale.on):
		return size.Weak()
	case d.nonce == 0 && c.now >= c.timing.disagreesUntil && c.knowsDistances():
		return size.Quorum()
	}
	return 0
}

// chooseFirst returns the first round of a question whose source is chosen.
func (c *Client) chooseFirst(d *reading, kind questionKind, source int) firstRound {
	if kind.firstRound == 0 || kind.firstRound == len(c.cfg.Members) || source == message.FullFromAll {
		return firstRound{}
	}
	replicas := kind.replicas
	if replicas == 0 {
		replicas = c.nearest(kind.firstRound, source)
	}
	if replicas == 0 {
		return firstRound{}
	}
	return firstRound{replicas, roundOpen, c.now + min(c.firstRoundTicks(d, replicas), (d.deadline-c.now)/2)}
}

// firstRoundTicks returns how long some replicas may take to answer. Liars alone cannot raise it, apart from
// the round trip, and a longer one makes them lose their place.
func (c *Client) firstRoundTicks(d *reading, replicas quorum.Set) message.Ticks {
	var farthest, slowest message.Ticks
	for id := range c.timing.replicas {
		if r := &c.timing.replicas[id]; replicas.Has(id) {
			farthest, slowest = max(farthest, message.Ticks(r.roundTrip/tick)), max(slowest, r.peak)
		}
	}
	if c.expectsLong(d) {
		return max(farthest+c.p.Retry+min(c.downloads.usual, 2*c.p.Retry), repeatFactor*c.latency())
	}
	return lateTicks + max(farthest, min(slowest, c.latency(), farthest+c.workTicks()))
}

// sendQuestion sends a new question to all replicas, or firstFrame to those of its first round.
func (c *Client) sendQuestion(q *question, firstFrame *wire.Frame, out *ClientEffects) {
	if q.first.replicas == 0 {
		c.timeQuestion(c.everyone())
		out.Sends = append(out.Sends, message.Send{To: message.ToAll, Frame: q.frame})
		return
	}
	c.timeQuestion(q.first.replicas)
	for id := range c.cfg.Members {
		switch {
		case q.first.replicas.Has(id):
			out.Sends = append(out.Sends, message.Send{To: id, Frame: firstFrame})
		case c.asked%quiet == 0 && c.isQuiet(id) && c.timing.replicas[id].roundTrip != 0: // only an answer ends that
			out.Sends = append(out.Sends, message.Send{To: id, Frame: q.frame})
		default:
			c.heard[id]++ // it does not become quiet by questions that it never got
		}
	}
}

func (c *Client) everyone() (all quorum.Set) {
	for id := range c.cfg.Members {
		all.Add(id)
	}
	return all
}

// askOthers ends the first round of all reads that share d's question.
func (c *Client) askOthers(d *reading, why roundState, out *ClientEffects) {
	for id := range c.cfg.Members {
		if !d.first.replicas.Has(id) {
			out.Sends = append(out.Sends, message.Send{To: id, Frame: d.frame})
		}
	}
	for _, other := range c.reads {
		if other.nonce == d.nonce && other.first.state == roundOpen {
			other.first.state, other.retryAt = why, max(other.retryAt, c.now+c.p.Retry)
		}
	}
}

// endLateRounds runs after the answers that came with the tick, because the client itself may have been paused.
func (c *Client) endLateRounds(out *ClientEffects) {
	if !c.roundsLate {
		return
	}
	c.roundsLate = false
	for _, d := range c.reads {
		if d.first.state == roundOpen && c.now >= d.first.until {
			c.askOthers(d, roundLate, out)
		}
	}
}

// continueFirstRound goes on with a read that the answers so far do not end. It reports false if the
// other replicas have been asked.
func (c *Client) continueFirstRound(d *reading, out *ClientEffects) bool {
	if d.first.state != roundOpen {
		return false
	}
	if c.mayStillAgree(d) || c.catchUp(d) {
		return true
	}
	if d.first.replicas.Len() > c.cfg.Size().Weak() {
		c.timing.disagreesUntil = c.now + disagreementTicks
	}
	c.askOthers(d, roundDiffered, out)
	return false
}

// mayStillAgree reports whether the answers so far would end a read together with equal ones.
func (c *Client) mayStillAgree(d *reading) bool {
	var after Horizon
	if d.first.replicas.Len() == c.cfg.Size().Weak() {
		after = d.after
	}
	first := d.answers[slices.IndexFunc(d.answers, func(a *readVote) bool { return a != nil })]
	return d.vouching(first, after).Len() == d.answerCount()
}

// judgeFirstRound follows the agreement on a result, and charges the replicas for which others had to answer.
func (c *Client) judgeFirstRound(d *reading) {
	why := d.first.state
	d.first.state = roundOver
	if why != roundDiffered && why != roundLate {
		return
	}
	least := message.Ticks(roundTicks)
	if d.page {
		least = pageTicks
	}
	// Unless f+1 have reached the horizon, it may be a liar's invention.
	reached := d.hasVote(func(a *readVote) bool { return c.isVouchedFor(d, a) })
	declined := d.countFirst(func(a *readVote) bool { return a.Kind != message.ReadRows })
	invented := d.stale.claimants != 0 && d.reaching(d.stale.slot).Len() < c.cfg.Size().Weak()
	for id, a := range d.answers {
		switch s := &c.timing.replicas[id].standing; {
		case !d.first.replicas.Has(id):
		case invented: // the others have waited for that slot in vain
			if d.stale.claimants.Has(id) {
				s.charge(d.asked, c.now, max(least, inventionTicks))
			}
		case a == nil:
			if why == roundLate && (id != d.source || d.hasResult()) { // a long result may be on its way
				s.silentUntil = c.now + avoidTicks
				s.charge(d.asked, c.now, least)
			}
		case a.Kind != message.ReadRows && declined >= c.cfg.Size().Weak(): // a correct one has met a lock, for example
		case a.Kind == message.ReadRows && d.first.replicas.Len() > c.cfg.Size().Weak():
			// Under writes a quorum's answers differ, and the nearest replicas give the oldest, because the question
			// reaches them first. disagreementTicks bounds what that costs.
		case a.Kind != message.ReadRows, a.Digest != d.agreed, reached && a.slotRead < d.after.seq:
			s.charge(d.asked, c.now, least)
		}
	}
}

// countFirst counts some answers of the first round's replicas.
func (d *reading) countFirst(is func(*readVote) bool) (count int) {
	for id, a := range d.answers {
		if a != nil && d.first.replicas.Has(id) && is(a) {
			count++
		}
	}
	return count
}

// hasResult reports whether an answer has brought the agreed result.
func (d *reading) hasResult() bool {
	return d.hasVote(func(a *readVote) bool { return a.Full && a.Digest == d.agreed })
}
