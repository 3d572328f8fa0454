package session

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// startReads puts the queued reads to the replicas, as far as the window allows. While the last
// question had many reads a few others wait until they are more, for a tick or two at most:
// each question costs all replicas.
//
// A read for which the window has no room is asked for a brief answer, so that short results
// pass long ones. If its result turns out to be long, it waits here. An exact read that
// will probably be ordered is asked in the same way, lest its result travel twice.
//
// Once maxUnderWay reads are under way, only those that are to be ordered can leave the queue. It may
// be very long, so it is searched for them only once in each tick.
func (c *Client) startReads(out *ClientEffects) {
	if c.ended || len(c.unread) == 0 || len(c.unread)*joinShare < c.justAsked() && c.now <= c.readAt+1 {
		return // the answer will soon be here, and more of them can join
	}
	var full, brief []*reading
	room, closed := maxUnderWay-len(c.reads), false
	search := c.relayed || c.now >= c.searchAt
	c.searchAt = c.now + 1
	c.unread = takeWhile(c.unread, func() bool { return room > 0 || search }, func(d *reading) bool {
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

// takeWhile is slices.DeleteFunc that stops once more reports false. It does not touch the reads that follow.
func takeWhile(reads []*reading, more func() bool, take func(*reading) bool) []*reading {
	seen, kept := 0, 0
	for ; seen < len(reads) && more(); seen++ {
		if !take(reads[seen]) {
			reads[kept] = reads[seen]
			kept++
		}
	}
	if seen == len(reads) { // so that a short queue keeps its array
		return slices.Delete(reads, kept, seen)
	}
	copy(reads[seen-kept:], reads[:kept])
	clear(reads[:seen-kept])
	return reads[seen-kept:]
}

// PendingReads counts the unordered reads that wait for their next question, and those that wait for answers.
func (c *Client) PendingReads() (queued, asked int) { return len(c.unread), len(c.reads) }

// questionKind is equal for reads that may share a question.
type questionKind struct {
	indexed    bool
	early      bool // see mayBeEarly
	point      message.ReadPoint
	firstRound int        // see firstRoundSize
	replicas   quorum.Set // of the first round; empty: the nearest
	claimants  quorum.Set // see staleRead
}

// frame encodes a question of this kind.
func (k questionKind) frame(m message.Read, cfg *message.Config) *wire.Frame {
	if k.indexed {
		m.Ops = append(m.Ops, k.point.Encode())
	}
	return m.Frame(cfg)
}

func (c *Client) questionKind(d *reading) questionKind {
	kind := questionKind{indexed: d.indexing.on, point: d.indexing.point, firstRound: c.firstRoundSize(d)}
	kind.early = d.mayBeEarly()
	if d.stale.replicas != 0 {
		kind.indexed, kind.point.Slot = true, d.stale.slot
		kind.replicas, kind.claimants = d.stale.replicas, d.stale.claimants
	}
	return kind
}

// askByKind sends questions for all reads, and keeps the order of those that may share one.
func (c *Client) askByKind(reads []*reading, brief bool, out *ClientEffects) {
	for _, d := range reads {
		if d.indexing.on && d.indexing.since != 0 {
			c.aim(d)
		}
		d.indexing.point.RowDigests = d.indexing.point.Long
	}
	for len(reads) > 0 {
		var others []*reading
		kind := c.questionKind(reads[0])
		reads = slices.DeleteFunc(reads, func(d *reading) bool {
			differs := c.questionKind(d) != kind
			if differs {
				others = append(others, d)
			}
			return differs
		})
		for len(reads) > 0 {
			reads = reads[c.putQuestion(reads, kind, brief, out):]
		}
		reads = others
	}
}

// putQuestion sends one question with as many of the reads as the limits allow, and returns their
// number. Each question has a nonce of its own: late answers to an earlier one are no votes.
func (c *Client) putQuestion(reads []*reading, kind questionKind, brief bool, out *ClientEffects) int {
	c.asked, c.readAt = c.asked+1, c.now
	ops, fromAll := c.fillQuestion(reads, kind, brief)
	reads = reads[:len(ops)]
	source := message.FullFromAll
	if !fromAll {
		source = c.chooseSource(cmp.Or(kind.replicas, c.everyone()))
	}
	m := message.Read{Nonce: c.nonces() + c.asked, Keyspace: c.keyspace, Ops: ops, Full: source}
	if brief {
		source %= len(c.cfg.Members)
		m.Full = message.BriefFrom + source
	}
	renews := c.renew(reads, m.Nonce)
	if kind.early && !renews {
		m.Early, m.Horizon = true, highestHorizon(reads)
	}
	firstFrame := kind.frame(m, c.cfg)
	q := question{frame: firstFrame, nonce: m.Nonce, source: source, asked: c.now}
	if !renews {
		q.first = c.chooseFirst(reads[0], kind, source)
	}
	if kind.claimants != 0 { // the other replicas must not wait for a slot that may be invented
		kind.point.Slot = 0
		q.frame = kind.frame(m, c.cfg)
	}
	for i, d := range reads {
		q.index, q.answers = i, make([]*readVote, len(c.cfg.Members))
		q.expectsLong, q.retryAt = c.expectsLong(d), c.now+c.answerTicks(d)
		d.enter(readAsked)
		d.question, d.stale.replicas = q, 0
		d.indexing.since = cmp.Or(d.indexing.since, c.asked)
		c.reads = append(c.reads, d)
	}
	c.sendQuestion(&q, firstFrame, out)
	return len(reads)
}

// fillQuestion returns the operations of the first reads that fit into one question. fromAll says that a
// question before has failed, and that the results are short enough to ask every replica for them.
func (c *Client) fillQuestion(reads []*reading, kind questionKind, brief bool) (ops [][]byte, fromAll bool) {
	size, results, again, short := 0, 0, false, !brief
	maxOps, maxSize := message.MaxReads, message.MaxRequest
	if kind.indexed {
		maxOps, maxSize = maxOps-1, message.MaxIndexedBytes
	}
	if kind.early {
		maxOps, maxSize = maxOps-1, maxSize-message.HorizonBytes
	}
	for _, d := range reads {
		if size += len(d.op); !brief {
			results += c.downloads.cost(d)
		}
		full := d.page || reads[0].page || size > maxSize || results > message.MaxResult
		if len(ops) == maxOps || (len(ops) > 0 && full) {
			break
		}
		again, short = again || d.again, short && !d.unsure && results == 0
		ops = append(ops, d.op)
	}
	return ops, again && short
}

func (c *Client) expectsLong(d *reading) bool { return d.page || c.downloads.long() }

// answerTicks returns how long a read waits for the answers to its next question.
func (c *Client) answerTicks(d *reading) message.Ticks {
	wait := c.p.Retry
	if d.again {
		wait += 2*c.p.Retry + min(c.now-d.asked, 2*c.p.Retry) // the order would not be quicker
	}
	if c.expectsLong(d) {
		wait *= pageRetries
	}
	if c.reportsLoss && c.now < c.enteredAt { // a replica ignores reads until it has joined the new epoch
		wait = min(wait, overdueFactor*c.p.Retry)
	}
	return wait
}
