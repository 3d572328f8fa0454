package session

import (
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	maxUnderWay = 512 // reads of one Client under way
	joinShare   = 4   // a question soon after another waits until it has one read for so many of that
	pageRetries = 10  // a page waits so many times longer for its answers
	quiet       = 64  // questions that a replica has not answered, until nobody waits for it
)

// reading is an unordered read, from its call to its result.
type reading struct {
	operation
	question // the last one; its nonce is 0 before the first
	state    readState

	// What the caller has asked for.
	exact     bool    // answers must agree in their version too
	page      bool    // see Read.Page
	yields    bool    // see Read.Yields
	after     Horizon // see Read.After
	continues bool    // after began as the horizon of the page before
	indexing  indexing
	stale     staleRead

	// What its questions so far have shown.
	again         bool // one has failed, so the next is for all replicas
	retransmitted bool // one was sent twice
	long          bool // the result did not fit a brief or shared answer
	unsure        bool // the result may be long
	tooCostly     bool // for an indexed read; so are probably the pages that follow
	turnedAway    bool // f+1 replicas have said that they have no time for it now
	yielded       bool // see yield
	evicted       int  // how often its ordered result has left the replicas' caches before it arrived

	agreed  wire.Digest // on which enough answers to some question agreed; zero: none
	version uint64      // that these answers give
	horizon Horizon     // likewise
}

// question is a read's share of one Read message, and of the answers to it.
type question struct {
	frame       *wire.Frame // nil if it was for other members
	nonce       uint64
	index       int         // of the read among the operations
	source      int         // the replica that is to send the result, or FullFromAll
	answers     []*readVote // by replica
	expectsLong bool        // the result is probably long, so the answers get more time
	first       firstRound

	asked    message.Ticks
	retryAt  message.Ticks
	repeatAt message.Ticks // not retransmitted before then
	orderAt  message.Ticks // not ordered for lack of answers before then; 0: it is not overdue yet
}

// readVote is one replica's answer to one read.
type readVote struct {
	message.ReadItem
	seq      message.Seq // up to which that replica had executed
	slotRead message.Seq // after which it has read; see message.ReadAnswer.SlotRead
	indexed  bool        // likewise
	crowded  bool        // the reads before it have used up the replica's round
	empty    bool        // the replica had no room for the question, or let it wait in vain
}

// justAsked is how many reads of the last question only wait for answers.
func (c *Client) justAsked() (count int) {
	for _, d := range c.reads {
		if d.nonce == c.nonces()+c.asked && d.state == readAsked {
			count++
		}
	}
	return count
}

// nonces is where this client's begin: other connections of the same key see
// its answers too.
func (c *Client) nonces() uint64 { return binary.BigEndian.Uint64(c.session[8:]) }

// isQuiet reports whether a replica has left many questions unanswered.
func (c *Client) isQuiet(id int) bool { return c.asked > c.heard[id]+quiet }

// askAgain asks once more, and after that has the read ordered.
func (c *Client) askAgain(d *reading) {
	if d.indexing.on {
		c.retryIndexed(d)
		return
	}
	if d.again {
		c.orderRead(d)
		return
	}
	d.again = true
	c.requeue(d)
}

// orderRead makes a request of a read. One whose result may be long waits for the window.
func (c *Client) orderRead(d *reading) {
	d.unsure = c.mayBeLong(d)
	if d.unsure && (c.downloads.cost(d) > 0 || !c.downloads.window.Admits(0)) {
		c.requeueAs(d, readToOrder)
		return
	}
	c.endRead(d)
	d.queued = c.now
	c.submitRead(d)
}

func (c *Client) submitRead(d *reading) {
	d.enter(readOrdered)
	o := d.operation
	o.read = d
	c.queue = append(c.queue, o)
}

// requeue has a read under way wait for its next question.
func (c *Client) requeue(d *reading) { c.requeueAs(d, readQueued) }

func (c *Client) requeueAs(d *reading, next readState) {
	switch {
	case d.source == message.FullFromAll || d.state != readAwaitingResult:
	case d.answers[d.source] == nil:
		c.avoidSource(d)
	default:
		c.passOver(d)
	}
	c.endRead(d)
	d.enter(next)
	d.unsure, d.queued = c.mayBeLong(d), c.now
	c.unread = append(c.unread, d)
}

// avoidSource has others send long results, because the source of a read's question has not.
func (c *Client) avoidSource(d *reading) {
	s := &c.timing.replicas[d.source].standing
	s.avoid = max(s.avoid, c.now+tardyTicks)
	if d.first.replicas != 0 && d.answers[d.source] == nil {
		s.silentUntil = c.now + avoidTicks
	}
}

// mayBeLong reports whether anything suggests that a read's result is long.
func (c *Client) mayBeLong(d *reading) bool {
	if d.hasVote(func(a *readVote) bool { return a.Full && len(a.Result) <= message.BriefResult }) {
		return false
	}
	return d.long || d.page || c.downloads.long() || d.hasVote(func(a *readVote) bool { return a.Kind == message.ReadRows })
}

func (d *reading) hasVote(is func(*readVote) bool) bool {
	return slices.ContainsFunc(d.answers, func(a *readVote) bool { return a != nil && is(a) })
}

func (c *Client) endRead(d *reading) {
	c.downloads.abandon(d)
	for i, other := range c.reads {
		if other == d {
			c.reads = slices.Delete(c.reads, i, i+1)
			return
		}
	}
}

// clockReads gives up what is past its deadline, and goes on with what was not
// answered in time. A read leaves nothing behind: one that was not ordered is
// definitely not done.
func (c *Client) clockReads(out *ClientEffects) {
	over := func(d *reading) bool {
		if d.deadline > c.now {
			return false
		}
		why := message.Refused
		if d.state.isHeldBack() {
			why = message.Busy
		}
		out.Done = append(out.Done, Completion{Token: d.token, Outcome: OutcomeNotDone, Status: why,
			Overloaded: d.turnedAway, Blocked: d.yielded})
		return true
	}
	c.unread = slices.DeleteFunc(c.unread, over)
	k := c.newReadClock()
	for _, d := range append([]*reading(nil), c.reads...) {
		switch {
		case over(d):
			c.endRead(d)
		case d.first.state == roundOpen:
			c.roundsLate = c.roundsLate || c.now >= d.first.until
		case d.frame != nil && c.mayBeOnItsWay(d, k, repeatFactor):
		case c.now < d.retryAt:
		case c.answerArriving(d):
			c.downloads.arriving(d.token)
		default:
			c.retryRead(d, k, out)
		}
	}
	c.downloads.dropStray(func(s strayAnswer) bool {
		return c.now >= s.asked+c.resultDelay() && !c.resultArriving(s.source, s.asked, s.deadline)
	})
}

func (d *reading) answerCount() (count int) {
	for _, a := range d.answers {
		if a != nil {
			count++
		}
	}
	return count
}

// ReceiveRead takes an answer to reads that came over the link of replica from.
func (c *Client) ReceiveRead(from int, a *message.ReadAnswer, out *ClientEffects) {
	if from < 0 || from >= len(c.cfg.Members) {
		return
	}
	if c.Owns(a.Nonce) && a.Nonce-c.nonces() >= message.HeldOffset {
		c.timing.replicas[from].heldUntil = c.now + heldTicks
		return
	}
	if n := a.Nonce - c.nonces(); n-1 < c.asked {
		c.heard[from] = max(c.heard[from], n)
		c.timeAnswer(from, n, a)
		if !a.IsEarly() { // only the read barrier makes a slot a claim [I8]
			c.noteClaim(from, n, a)
			c.recency.noteAnswer(c.cfg, from, a)
		}
	}
	size := 0
	slotRead, indexed := a.SlotRead()
	hashed := indexed && c.Owns(a.Nonce) // the replica has left that to the client
	if hashed && !hashResults(a) {
		c.accuse(from, out)
		return
	}
	for i := range a.Items {
		size += len(a.Items[i].Result)
	}
	for _, d := range append([]*reading(nil), c.reads...) {
		if d.nonce != a.Nonce || d.answers[from] != nil {
			if d.indexing.doubtful {
				c.reviewHorizon(d)
			}
			continue
		}
		x := &readVote{ReadItem: message.ReadItem{Kind: message.ReadRetry}, empty: len(a.Items) == 0}
		if d.index < len(a.Items) {
			x.ReadItem, x.seq, x.slotRead, x.indexed = a.Items[d.index], a.Seq, slotRead, indexed
			x.crowded = x.Kind == message.ReadRetry && a.Items[0].Kind == message.ReadRows
		}
		if !indexed && x.Full && message.ResultDigest(x.Result) != x.Digest {
			c.accuse(from, out)
			break
		}
		d.answers[from] = x
		c.noteResult(from, x.Result)
		c.paceAnswer(from, d, size)
		if c.decideRead(d, out); d.answerCount() >= c.cfg.Size().Quorum() || d.agreed != (wire.Digest{}) {
			c.timing.endSilence()
		}
	}
	c.downloads.dropStray(func(s strayAnswer) bool { return s.nonce == a.Nonce && s.source == from })
	for i := range a.Items {
		if x := &a.Items[i]; len(x.Result) > message.BriefResult {
			c.shareResult(x, hashed, out)
		}
	}
}

// ShareResults leaves it to the driver to copy a result that several reads wait for, and marks
// their Completions as Shared. Copies for all of them at once can take gigabytes.
func (c *Client) ShareResults() { c.shareResults = true }

// shareResult ends the reads whose agreed result this is, whichever question it answers. A
// late result is thus not wasted, and one that many callers wait for travels once.
// hashed says that its digest is the client's own.
func (c *Client) shareResult(x *message.ReadItem, hashed bool, out *ClientEffects) {
	wants := func(d *reading) bool { return d.agreed == x.Digest }
	if !slices.ContainsFunc(c.reads, wants) && !slices.ContainsFunc(c.unread, wants) || !hashed && message.ResultDigest(x.Result) != x.Digest {
		return
	}
	shared := x.Result
	if c.shareResults { // the read that asked for it gets the original, and may change it
		shared = slices.Clone(shared)
	}
	take := func(d *reading) bool {
		if wants(d) {
			c.downloads.abandon(d)
			c.downloads.delivered(d.token, len(x.Result), c.now)
			done := d.done(shared)
			done.Shared = c.shareResults
			if !done.Shared {
				done.Result = slices.Clone(shared)
			}
			out.Done = append(out.Done, done)
		}
		return wants(d)
	}
	c.reads, c.unread = slices.DeleteFunc(c.reads, take), slices.DeleteFunc(c.unread, take)
}

func (d *reading) done(result []byte) Completion {
	d.horizon.tooCostly = d.tooCostly
	return Completion{Token: d.token, Outcome: OutcomeDone, Status: message.Done, Result: result, Read: true, Version: d.version, Horizon: d.horizon}
}

// decideRead counts answers with equal results: q of them are needed, for f+1
// could all be of replicas that a write, answered by f+1 others, has not
// reached. Once q cannot agree any more there is nothing to wait for.
func (c *Client) decideRead(d *reading, out *ClientEffects) {
	if d.indexing.on {
		c.lowerHorizon(d)
	}
	if c.decideFromHorizon(d, out) {
		return
	}
	most, alike, open, refused := 0, 0, 0, 0
	for id, a := range d.answers {
		switch {
		case a == nil:
			if !c.isAbsent(id) {
				open++
			}
			continue
		case a.Kind == message.ReadRefused:
			refused++
		}
		if a.Kind != message.ReadRows {
			continue
		}
		votes, rows := c.countRead(d, a)
		if votes >= c.cfg.Size().Quorum() {
			d.agreed, d.version, d.horizon = a.Digest, c.reached(d, a), c.horizon(d, a)
			c.downloads.contended = c.downloads.contended && !d.exact
			c.judgeFirstRound(d)
			c.acceptRead(d, out)
			return
		}
		if rows >= c.cfg.Size().Quorum() && a.Digest == d.agreed { // the earlier version stands
			c.judgeFirstRound(d)
			c.acceptRead(d, out)
			return
		}
		most, alike = max(most, votes), max(alike, rows)
	}
	if c.continueFirstRound(d, out) {
		return
	}
	if d.indexing.on && c.continueIndexed(d) {
		return
	}
	switch {
	case refused >= c.cfg.Size().Weak(): // a correct one among them: no other will answer
		c.orderRead(d)
	case most+open >= c.cfg.Size().Quorum():
		if d.expectsLong && len(d.answers)-open >= c.cfg.Size().Quorum() { // the others may be down
			d.retryAt = min(d.retryAt, c.now+c.p.Retry+d.allowance(c.now))
		}
	case alike >= c.cfg.Size().Quorum(): // writes elsewhere in the keyspace go on: they will go on
		c.downloads.contended = true
		c.orderRead(d)
	case !d.long && d.hasVote(func(a *readVote) bool { return a.crowded }):
		d.long = true
		c.requeue(d)
	default:
		c.askAgain(d)
	}
}

// allowance is how much longer a long read waits for further answers once a quorum has answered.
func (d *reading) allowance(now message.Ticks) message.Ticks {
	if !d.expectsLong {
		return 0
	}
	return 2 * (now - d.asked)
}

// countRead counts the answers that agree with a, and those with its rows.
func (c *Client) countRead(d *reading, a *readVote) (votes, rows int) {
	for _, b := range d.answers {
		if b == nil || b.Kind != message.ReadRows || b.Digest != a.Digest {
			continue
		}
		rows++
		if !d.exact || b.Version == a.Version {
			votes++
		}
	}
	return votes, rows
}

// acceptRead ends a read on whose digest q replicas agree, once one of them has sent the result.
func (c *Client) acceptRead(d *reading, out *ClientEffects) {
	for _, b := range d.answers {
		if b != nil && b.Full && b.Digest == d.agreed {
			c.downloads.delivered(d.token, len(b.Result), c.now)
			c.endRead(d)
			c.judgeRead(d, d.agreed, out)
			out.Done = append(out.Done, d.done(b.Result))
			c.endEqualReads(d, b, out)
			return
		}
	}
	if d.source != message.FullFromAll && !d.long && d.answers[d.source] != nil && d.answers[d.source].Digest == d.agreed {
		d.long = true
		c.requeue(d)
	} else if d.state == readAsked {
		d.enter(readAwaitingResult)
		d.retryAt = min(d.retryAt, c.now+c.resultDelay()+d.allowance(c.now))
	}
}

// reached is a version that the keyspace has had when the read ended. If exact,
// it is the one that was read: q replicas say so, one of them is correct and
// has seen every write that was done before, so no such write has a higher one.
// Else only the rows are known, and the answers' versions differ: the highest
// that f+1 of them reach is no invention, since a correct one is among these,
// but it may be older than such a write, and the rows may be those of another
// version if a row came and went between two of them.
func (c *Client) reached(d *reading, a *readVote) uint64 {
	if d.exact {
		return a.Version
	}
	best := uint64(0)
	for _, b := range d.answers {
		if b == nil || b.Kind != message.ReadRows || b.Digest != a.Digest {
			continue
		}
		above := 0
		for _, o := range d.answers {
			if o != nil && o.Kind == message.ReadRows && o.Digest == a.Digest && o.Version >= b.Version {
				above++
			}
		}
		if above >= c.cfg.Size().Weak() {
			best = max(best, b.Version)
		}
	}
	return best
}

// judgeRead names who lied for sure: who says of the state after a slot what
// f+1 others deny of the state after the same slot. Answers from other slots
// may differ rightly; one is behind, one ahead.
func (c *Client) judgeRead(d *reading, accepted wire.Digest, out *ClientEffects) {
	for id, b := range d.answers {
		if b == nil || b.Kind != message.ReadRows {
			continue
		}
		against := 0
		var version uint64
		for _, o := range d.answers {
			if o != nil && o.Kind == message.ReadRows && o.Digest == accepted && o.seq == b.seq && o.slotRead == b.slotRead && o.indexed == b.indexed {
				if against == 0 || o.Version == version {
					against, version = against+1, o.Version
				}
			}
		}
		if against >= c.cfg.Size().Weak() && (b.Digest != accepted || b.Version != version) {
			c.accuse(id, out)
		}
	}
}

// DecodeReadAnswer is DecodeReply for answers to reads.
func (c *Client) DecodeReadAnswer(from int, f *wire.Frame) *message.ReadAnswer {
	m, err := message.Decode(c.cfg, f)
	if err != nil || m.Kind() != message.KindReadAnswer || m.Author() != from {
		return nil
	}
	return message.Body(m).(*message.ReadAnswer)
}
