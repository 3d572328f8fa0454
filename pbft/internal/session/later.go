package session

import (
	"github.com/tagma-db/tagma/pbft/internal/message"
	"github.com/tagma-db/tagma/quorum"
)

// Horizon names a point in a group's order that is not older than a read on which a quorum
// has agreed. The zero value names none.
type Horizon struct {
	members *message.Config // slots of other groups and epochs say nothing about it
	seq     message.Seq

	tooCostly bool // see reading
}

// firstRound is the f+1 replicas that a later page is asked of first.
type firstRound struct {
	replicas quorum.Set    // empty: all were asked at once
	until    message.Ticks // then the others are asked too; 0: they have been
}

// avoidTicks is for how long a replica is not asked first after others had to answer for it.
const avoidTicks = 5 * tardyTicks

// ReadLaterPage is ReadPage for a page that continues a read at a fixed revision. after is
// the Horizon in the Completion of the page before.
//
// The result is that of a correct replica which has reached the horizon, so f+1 matching
// answers suffice, and only f+1 replicas are asked at first. It need not reflect what was
// written since. If the horizon is zero or of other members, the page needs a quorum.
func (c *Client) ReadLaterPage(token uint64, op []byte, after Horizon, deadline message.Ticks) {
	c.ReadPage(token, op, deadline)
	d := c.unread[len(c.unread)-1]
	d.after, d.long = after, after.members == c.cfg // a brief question would only add work
	d.continues, d.tooCostly = after.members == c.cfg, after.tooCostly
}

// horizon returns the highest slot among the answers that agree with a. One of a quorum's
// is from a correct replica that has executed all earlier writes. A liar can only raise it,
// and later pages then need a quorum.
func (c *Client) horizon(d *reading, a *readVote) Horizon {
	h := Horizon{members: c.cfg}
	for _, b := range d.answers {
		if b != nil && b.Kind == message.ReadRows && b.Digest == a.Digest {
			h.seq = max(h.seq, b.slotRead)
		}
	}
	return h
}

// chooseFirst returns the replica that sends the result and f others, or none if the read is
// for all replicas.
func (c *Client) chooseFirst(d *reading) (first firstRound) {
	n, weak := len(c.cfg.Members), c.cfg.Size().Weak()
	if !d.page || d.after.members != c.cfg || d.again || d.source == message.FullFromAll || weak == n {
		return first
	}
	first.replicas.Add(d.source)
	for i := 1; i < n && first.replicas.Len() < weak; i++ {
		if id := (d.source + i) % n; !c.isQuiet(id) && !c.suspect[id] && !c.isAvoided(id) {
			first.replicas.Add(id)
		}
	}
	if first.replicas.Len() < weak {
		return firstRound{}
	}
	first.until = c.now + c.p.Retry + min(c.downloads.usual, 2*c.p.Retry)
	return first
}

// askFirst sends a question to the replicas of its first round.
func (c *Client) askFirst(d *reading, out *ClientEffects) {
	for id := range c.cfg.Members {
		if d.first.replicas.Has(id) {
			out.Sends = append(out.Sends, message.Send{To: id, Frame: d.frame})
		} else {
			c.heard[id]++ // it does not become quiet by questions that it never got
		}
	}
}

// askOthers ends the first round. It keeps the nonce, so the answers so far still count.
func (c *Client) askOthers(d *reading, out *ClientEffects) {
	d.first.until = 0
	for id := range c.cfg.Members {
		if !d.first.replicas.Has(id) {
			out.Sends = append(out.Sends, message.Send{To: id, Frame: d.frame})
		}
	}
}

// decideLater looks for f+1 answers that can end a later page. It returns false if the page
// is left to the rules for a quorum.
func (c *Client) decideLater(d *reading, out *ClientEffects) bool {
	if d.after.members != c.cfg {
		return false
	}
	var most quorum.Set
	answered := 0
	for id, a := range d.answers {
		if a == nil {
			continue
		}
		if d.first.replicas.Has(id) {
			answered++
		}
		same := d.vouching(a, d.after)
		if same.Len() >= c.cfg.Size().Weak() {
			c.acceptLater(d, a, same, out)
			return true
		}
		if same.Len() > most.Len() {
			most = same
		}
	}
	if d.first.until == 0 {
		return false
	}
	if (most & d.first.replicas).Len() < answered {
		c.askOthers(d, out)
	}
	return true
}

// vouching returns the replicas that have given a's result from a horizon or later. An
// older state may be one of a keyspace that was since deleted and made anew, or have other
// access rules.
func (d *reading) vouching(a *readVote, after Horizon) (same quorum.Set) {
	for id, b := range d.answers {
		if b != nil && b.Kind == message.ReadRows && b.Digest == a.Digest && (!d.exact || b.Version == a.Version) && b.slotRead >= after.seq {
			same.Add(id)
		}
	}
	return same
}

// acceptLater ends a later page once the result that f+1 replicas vouch for has arrived.
func (c *Client) acceptLater(d *reading, a *readVote, same quorum.Set, out *ClientEffects) {
	d.agreed, d.version, d.horizon, d.first.until = a.Digest, c.reached(d, a), d.after, 0
	if !d.continues { // the pages that follow must not come from before this one
		d.horizon = c.horizon(d, a)
	}
	for id := range c.cfg.Members {
		arriving := id == d.source && d.answers[id] == nil // requeue judges that
		if s := &c.senders[id]; d.first.replicas.Has(id) && !same.Has(id) && !arriving {
			s.avoid = max(s.avoid, c.now+avoidTicks)
		}
	}
	outvoted := d.source != message.FullFromAll && d.hasOtherResult(d.source)
	if outvoted && !d.hasVote(func(b *readVote) bool { return b.Full && b.Digest == d.agreed }) {
		c.judgeRead(d, d.agreed, out)
		c.askAgain(d)
		return
	}
	c.acceptRead(d, out)
}

// hasOtherResult reports whether a replica has answered without the agreed digest.
func (d *reading) hasOtherResult(id int) bool {
	return d.answers[id] != nil && d.answers[id].Digest != d.agreed
}
