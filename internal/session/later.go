package session

import (
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Horizon names a point in a group's order that is not older than a read on which a quorum
// has agreed. The zero value names none.
type Horizon struct {
	members *message.Config // slots of other groups and epochs say nothing about it
	seq     message.Seq

	tooCostly bool // see reading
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

// decideFromHorizon looks for f+1 answers that can end a read which has a horizon. It returns false if there are none.
func (c *Client) decideFromHorizon(d *reading, out *ClientEffects) bool {
	for _, a := range d.answers {
		if a != nil && c.isVouchedFor(d, a) {
			c.acceptFromHorizon(d, a, out)
			return true
		}
	}
	return false
}

// isVouchedFor reports whether f+1 replicas have given a's result from the read's horizon or later [I8].
func (c *Client) isVouchedFor(d *reading, a *readVote) bool {
	return d.after.members == c.cfg && d.vouching(a, d.after).Len() >= c.cfg.Size().Weak()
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

// acceptFromHorizon ends a read once the result that f+1 replicas vouch for has arrived.
func (c *Client) acceptFromHorizon(d *reading, a *readVote, out *ClientEffects) {
	d.agreed, d.version, d.horizon = a.Digest, c.reached(d, a), d.after
	if !d.continues { // the pages that follow must not come from before this one
		d.horizon = c.horizon(d, a)
	}
	c.judgeFirstRound(d)
	outvoted := d.source != message.FullFromAll && d.hasOtherResult(d.source)
	if outvoted && !d.hasResult() {
		c.judgeRead(d, d.agreed, out)
		c.passOver(d)
		c.askAgain(d)
		return
	}
	c.acceptRead(d, out)
}

// hasOtherResult reports whether a replica has answered without the agreed digest.
func (d *reading) hasOtherResult(id int) bool {
	return d.answers[id] != nil && d.answers[id].Digest != d.agreed
}
