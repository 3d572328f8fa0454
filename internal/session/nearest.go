package session

import (
	"cmp"
	"time"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	tick = 10 * time.Millisecond

	// A replica is as near as another if its round trip is at most half as long again, but by no more than
	// maxDetour, plus nearMargin.
	nearMargin = 500 * time.Microsecond
	maxDetour  = 2 * time.Millisecond
	// unknownDistance ranks a replica whose round trip is not known behind all others.
	unknownDistance = time.Hour

	// avoidTicks is the longest time for which one fault keeps a replica out of first rounds.
	avoidTicks = 5 * tardyTicks
	// Each tick that reads lose to a replica costs it debtFactor ticks, and it is avoided while it owes more
	// than creditTicks. One short delay thus changes nothing, and a faulty replica delays reads for about 3% of the time.
	debtFactor  = 32
	creditTicks = 300
	// roundTicks is the least that a failed first round costs, because all other replicas get the question too.
	roundTicks = 6
	// pageTicks is the least that a page loses, because the replicas' work for it is done twice.
	pageTicks = (avoidTicks + creditTicks) / debtFactor
	// inventionTicks is the least that an invented slot costs, because a correct replica goes on waiting for it.
	inventionTicks = 10
)

// standing is what decides whether reads rely on a replica. Distance is a preference, and never trust.
type standing struct {
	roundTrip time.Duration // 0: unknown

	suspect     bool          // it has contradicted f+1 others
	avoid       message.Ticks // until then others are asked for long results, and in first rounds
	silentUntil message.Ticks // likewise, but its next answer ends that
	passedOver  message.Ticks // until then others send long results, but it keeps its place in first rounds
	debtUntil   message.Ticks // see debtFactor
	chargedTo   message.Ticks // reads that have waited side by side count once
}

// SetRoundTrip says how far away a replica is; 0 means that this is not known, or that it is not connected.
// Reads then go to the nearest replicas that suffice, and long results come from near ones. Without round trips,
// a read that needs a quorum goes to all replicas. They last until Follow, and are part of what ShareTiming shares.
func (c *Client) SetRoundTrip(replica int, roundTrip time.Duration) {
	c.timing.replicas[replica].roundTrip = roundTrip
}

// charge notes that a read which was asked at some tick has lost at least so many to the replica.
func (s *standing) charge(asked, now, least message.Ticks) {
	lost := max(now+1-max(asked, s.chargedTo), least)
	s.debtUntil = min(max(s.debtUntil, now)+debtFactor*lost, now+avoidTicks+creditTicks)
	s.chargedTo = now + 1
}

// passOver has others send long results, because a read's source has answered without the agreed one. A correct
// replica does so under writes. Where distances are unknown, the next question has another source anyway.
func (c *Client) passOver(d *reading) {
	if s := &c.timing.replicas[d.source].standing; s.roundTrip != 0 {
		s.passedOver = max(s.passedOver, c.now+min(debtFactor*(c.now+1-d.asked), avoidTicks))
	}
}

// isAvoided reports whether reads should depend on other replicas.
func (c *Client) isAvoided(replica int) bool {
	s := &c.timing.replicas[replica].standing
	return max(s.avoid, s.silentUntil) > c.now || s.debtUntil > c.now+creditTicks || c.isSlow(replica, c.timing.answers)
}

// isReliable reports whether a read may wait for a replica before it asks others.
func (c *Client) isReliable(replica int) bool {
	return !c.isQuiet(replica) && !c.timing.replicas[replica].suspect && !c.isAvoided(replica)
}

func (c *Client) distance(replica int) time.Duration {
	return cmp.Or(c.timing.replicas[replica].roundTrip, unknownDistance)
}

// reliable returns the replicas for which isReliable holds.
func (c *Client) reliable() (replicas quorum.Set) {
	for id := range c.cfg.Members {
		if c.isReliable(id) {
			replicas.Add(id)
		}
	}
	return replicas
}

// nearLimit returns the distance up to which a replica is as near as the nearest of some.
func (c *Client) nearLimit(among quorum.Set) time.Duration {
	least := unknownDistance
	for id := range c.cfg.Members {
		if among.Has(id) {
			least = min(least, c.distance(id))
		}
	}
	return least + min(least/2, maxDetour) + nearMargin
}

// chooseSource returns the replica that is to send long results next. The near ones of some take turns, but for those
// that are quiet, have lied or were late. If all were late, the client's own link is slow.
func (c *Client) chooseSource(among quorum.Set) int {
	var passedOver quorum.Set
	for id := range c.cfg.Members {
		if c.now < c.timing.replicas[id].passedOver {
			passedOver.Add(id)
		}
	}
	reliable := c.reliable()
	if among&reliable&^passedOver != 0 {
		among &^= passedOver
	}
	limit := c.nearLimit(among & reliable)
	near := make([]int, 0, quorum.MaxN)
	for id := range c.cfg.Members {
		if among.Has(id) && c.distance(id) <= limit {
			near = append(near, id)
		}
	}
	best := message.FullFromAll
	for i := range near {
		switch id := near[(int(c.asked%message.MaxReads)+i)%len(near)]; {
		case c.isQuiet(id) || c.timing.replicas[id].suspect:
		case !c.isAvoided(id):
			return id
		case best == message.FullFromAll || c.timing.replicas[id].avoid < c.timing.replicas[best].avoid:
			best = id
		}
	}
	return best
}

// nearest returns a source and the nearest reliable replicas, so many in all, or none if there are too few.
// Among those that are equally near it takes the ones that follow the source, so that they take turns too.
func (c *Client) nearest(count, source int) (chosen quorum.Set) {
	n, reliable := len(c.cfg.Members), c.reliable()
	chosen.Add(source)
	for chosen.Len() < count {
		left := reliable &^ chosen
		if left == 0 {
			return 0
		}
		limit := c.nearLimit(left)
		for i := 1; i < n && chosen.Len() < count; i++ {
			if id := (source + i) % n; left.Has(id) && c.distance(id) <= limit {
				chosen.Add(id)
			}
		}
	}
	return chosen
}

// knowsDistances reports whether the round trips of a quorum are known.
func (c *Client) knowsDistances() bool {
	known := 0
	for i := range c.timing.replicas {
		if c.timing.replicas[i].roundTrip != 0 {
			known++
		}
	}
	return known >= c.cfg.Size().Quorum()
}

// isFarForReplies reports whether results have lately been long, and a nearer replica could send the next.
func (c *Client) isFarForReplies(replica int) bool {
	if c.downloads.recent == 0 || c.relayed {
		return false
	}
	var prompt quorum.Set
	for id := range c.cfg.Members {
		if c.repliesPromptly(id) {
			prompt.Add(id)
		}
	}
	return c.distance(replica) > c.nearLimit(prompt)
}

func (c *Client) repliesPromptly(replica int) bool {
	return c.tardy[replica] <= c.now && !c.isSlow(replica, c.timing.replies)
}
