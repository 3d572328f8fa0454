package session

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/pbft/internal/message"
	"github.com/tagma-db/tagma/wire"
)

// startReads puts the queued reads to all replicas, as far as the window allows. While the last
// question had many reads a few others wait until they are more, for a tick or two at most:
// each question costs all replicas.
//
// A read for which the window has no room is asked for a brief answer, so that short results
// pass long ones. If its result turns out to be long, it waits here. An exact read that
// will probably be ordered is asked in the same way, lest its result travel twice.
func (c *Client) startReads(out *ClientEffects) {
	if c.ended || len(c.unread) == 0 || len(c.unread)*joinShare < c.justAsked() && c.now <= c.readAt+1 {
		return // the answer will soon be here, and more of them can join
	}
	var full, brief []*reading
	room, closed := maxUnderWay-len(c.reads), false
	c.unread = slices.DeleteFunc(c.unread, func(d *reading) bool {
		wasteful := !d.indexing.on && d.exact && d.agreed == wire.Digest{} && c.downloads.contended && (d.long || c.downloads.long())
		ordered := d.state.needsOrder() || c.relayed || wasteful && d.long
		if c.now < d.indexing.resumeAt || room <= 0 && !ordered || d.state.isHeldBack() && !c.downloads.inTime(d, c.now) {
			return false
		}
		if ordered || !wasteful {
			closed = closed || !c.downloads.admit(d, c.now)
		}
		switch {
		case closed && (ordered || d.long):
			d.holdBack()
			return false
		case ordered:
			c.submitRead(d)
			return true
		case closed || wasteful:
			brief = append(brief, d)
		default:
			full = append(full, d)
		}
		room--
		return true
	})
	c.askByKind(full, false, out)
	c.askByKind(brief, true, out)
}

// ask sends one question with as many of the reads as the limits allow, and returns their
// number. Each question has a nonce of its own: late answers to an earlier one are no votes.
func (c *Client) ask(reads []*reading, brief bool, out *ClientEffects) int {
	c.asked, c.readAt = c.asked+1, c.now
	c.timeQuestion()
	q := message.Read{Nonce: c.nonces() + c.asked, Keyspace: c.keyspace}
	size, results, again, short := 0, 0, false, !brief
	kind, maxOps, maxSize := reads[0].questionKind(), message.MaxReads, message.MaxRequest
	if kind.indexed {
		maxOps, maxSize = maxOps-1, message.MaxIndexedBytes
	}
	for _, d := range reads {
		if size += len(d.op); !brief {
			results += c.downloads.cost(d)
		}
		if len(q.Ops) == maxOps || len(q.Ops) > 0 && (d.page || reads[0].page || size > maxSize || results > message.MaxResult) {
			break
		}
		again, short = again || d.again, short && !d.unsure && results == 0
		q.Ops = append(q.Ops, d.op)
	}
	source := c.chooseSource()
	if again && short {
		source = message.FullFromAll
	}
	if q.Full = source; brief {
		source %= len(c.cfg.Members)
		q.Full = message.BriefFrom + source
	}
	reads = reads[:len(q.Ops)]
	if kind.indexed {
		q.Ops = append(q.Ops, kind.point.Encode())
	}
	frame := q.Frame(c.cfg)
	for i, d := range reads {
		d.indexing.since = cmp.Or(d.indexing.since, c.asked)
		d.enter(readAsked)
		wait := c.p.Retry
		if d.again {
			wait += 2*c.p.Retry + min(c.now-d.asked, 2*c.p.Retry) // the order would not be quicker
		}
		expectsLong := d.page || c.downloads.long()
		if expectsLong {
			wait *= pageRetries
		}
		if c.reportsLoss && c.now < c.enteredAt { // a replica ignores reads until it has joined the new epoch
			wait = min(wait, overdueFactor*c.p.Retry)
		}
		d.question = question{frame: frame, nonce: q.Nonce, index: i, source: source, answers: make([]*readVote, len(c.cfg.Members)),
			expectsLong: expectsLong, asked: c.now, retryAt: c.now + wait}
		d.first = c.chooseFirst(d)
		c.reads = append(c.reads, d)
	}
	if reads[0].first.until != 0 { // a page has its question to itself
		c.askFirst(reads[0], out)
	} else {
		out.Sends = append(out.Sends, message.Send{To: message.ToAll, Frame: frame})
	}
	return len(reads)
}

// chooseSource returns the replica that is to send long results next: each in turn, but for those that
// are quiet, have lied or were late. If all were late, the client's own link is slow.
func (c *Client) chooseSource() int {
	best := message.FullFromAll
	for i := range c.cfg.Members {
		switch id := (int(c.asked%message.MaxReads) + i) % len(c.cfg.Members); {
		case c.isQuiet(id) || c.suspect[id]:
		case !c.isAvoided(id):
			return id
		case best == message.FullFromAll || c.senders[id].avoid < c.senders[best].avoid:
			best = id
		}
	}
	return best
}
