package session

import (
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Outcome of an operation. There are three: a client that lost contact does
// not know, and says so.
type Outcome uint8

// Outcomes.
const (
	OutcomeDone    Outcome = iota // executed; the result is vouched for by f+1 replicas
	OutcomeNotDone                // definitely not executed, and never will be
	OutcomeUnknown                // it may have executed, or may still
)

// ClientParams bound one session.
type ClientParams struct {
	InFlight     int           // requests sent and not answered
	InFlightSize int           // and their bytes, at most; the window is smaller on a slow path
	Retry        message.Ticks // first pause before a request is sent again
	RetryMax     message.Ticks // longest
}

// ClientDefaults returns the limits and retry intervals that package client uses.
func ClientDefaults() ClientParams {
	return ClientParams{InFlight: 8, InFlightSize: 8 << 20, Retry: 10, RetryMax: 200}
}

// Client is one session of one client in one keyspace: everything that it
// decides. Like Replica it is pure; package client drives it.
type Client struct {
	shareResults bool // see ShareResults

	cfg      *message.Config
	p        ClientParams
	sign     auth.Signer
	keyspace []byte
	session  message.SessionID

	now     message.Ticks
	number  uint64 // last used
	acked   uint64
	over    map[uint64]bool // completed numbers above acked, at most a window
	queue   []operation     // not sent yet; bounded by its callers
	flight  []*flight       // ascending by number, at most InFlight and one that is passing
	window  flow.Window     // of their bytes
	shared  *SharedWindow   // nil: see ShareWindow
	wanted  int             // the place that it waits for in line there; 0: it is not in line
	backlog backlog
	recent  []decided       // the last answers, to judge late replies; at most 64
	usual   message.Ticks   // that an answer has taken of late
	least   message.Ticks   // that any has taken, plus 1; 0: unknown
	quick   message.Ticks   // that the quickest recent one has taken; 0: unknown
	tardy   []message.Ticks // by replica: until then others are to send results
	senders []sender        // by replica
	ended   bool
	bulk    bool // see Bulk
	relay

	paused      []pausedOperation // bounded by their callers
	timing      *Timing
	fixedTimers bool          // see DisableBackoff
	reportsLoss bool          // see RepeatOnLoss
	enteredAt   message.Ticks // by then the members should all be in the epoch that it last followed them to

	// Unordered reads (reading.go).
	unread []*reading    // not sent yet; bounded by its callers
	reads  []*reading    // under way, at most maxUnderWay and MaxReads
	asked  uint64        // questions, each of up to MaxReads reads
	readAt message.Ticks // of the last
	watch  watching
	heard  []uint64 // by replica: the last question that it answered

	searchAt   message.Ticks // see startReads
	roundsLate bool          // see endLateRounds
	recency    *Recency      // see ShareRecency

	downloads downloads
	abandoned []*abandoned // oldest first; their bytes count in the window, which bounds them
}

type operation struct {
	token    uint64
	op       []byte
	deadline message.Ticks
	queued   message.Ticks // when it was submitted
	alone    bool          // in a request of its own
	denied   bool          // its request is withdrawn, and it is not to be sent again
	read     *reading      // nil unless it is an ordered read
	blocked  int           // how many replies have left it out, other than for their request's cost
}

// flight is a request under way.
type flight struct {
	request *message.Request
	without *message.Request // of the same number, and empty: nil unless it is withdrawn
	ops     []operation
	replies []*message.Reply // by replica
	results [][]byte         // by replica: full results whose digest matches, else nil
	forgot  quorum.Set       // replicas that said Done, and keep the result no more
	began   message.Ticks
	retryAt message.Ticks
	gap     message.Ticks
	sent    int
	odd     int  // sent modulo 2 when without is sent, in turn with request
	urged   bool // the digest is decided, the result is asked for

	urgedAt message.Ticks
	dueAt   message.Ticks // if urged: when the result should have begun to arrive
	source  int           // the replica that owes the result
	owedAt  message.Ticks // since when
	sample  flow.Sample
	place   *place        // in the shared window; nil: it has none
	passing bool          // it went ahead of larger operations, outside the window
	lacking quorum.Set    // replicas that have refused it, or may have lost it, since they were sent it
	blindAt message.Ticks // from then on it is sent to all again

	answeredAt message.Ticks    // when the first definite reply came; 0: none has
	tentative  []*message.Reply // by replica; nil until one arrives
	launched   launchPoint
}

type decided struct {
	number uint64
	seq    message.Seq
	digest wire.Digest
}

// Completion ends one submitted operation.
type Completion struct {
	Token   uint64
	Outcome Outcome
	Status  message.ReplyStatus // Done, or the reason
	Seq     message.Seq
	Result  []byte // of OutcomeDone
	Read    bool   // the operation was read and not ordered: Seq is 0, and Result is as machine.Reader has it
	Version uint64 // if Read: of the keyspace, exact if that was asked for, else one that it has had

	Horizon Horizon // if Read: for Read.After
	Blocked bool    // it timed out or yielded after the replicas had held it back, as they do for a lock
	Shared  bool    // other Completions may have the same Result; see ShareResults

	Overloaded bool // a read timed out after f+1 replicas had said that they were too busy for it
}

// Accusation says that a replica contradicted f+1 others.
type Accusation struct {
	Replica int
	Reason  message.Reason
}

// ClientEffects is what must follow a call. The caller owns and reuses it.
type ClientEffects struct {
	Sends   []message.Send
	Done    []Completion
	Accused []Accusation
	Wake    bool // Clock is wanted at the next tick
	Ended   bool // the session is over: open another
}

// Reset empties e for reuse.
func (e *ClientEffects) Reset() {
	*e = ClientEffects{Sends: e.Sends[:0], Done: e.Done[:0], Accused: e.Accused[:0]}
}

// NewClient opens a session. The id must never have been used before: the
// time in milliseconds and eight random bytes.
func NewClient(c *message.Config, p ClientParams, s auth.Signer, keyspace []byte, session message.SessionID) *Client {
	return &Client{cfg: c, p: p, sign: s, keyspace: keyspace, session: session,
		over: map[uint64]bool{}, heard: make([]uint64, len(c.Members)), tardy: make([]message.Ticks, len(c.Members)),
		senders: make([]sender, len(c.Members)), downloads: downloads{open: map[uint64]download{}}, timing: newTiming(c), recency: new(Recency)}
}

// Submit queues an operation; Flush sends it, and whatever follows from what came in
// before: it is called once a round, so that much goes into one request. token comes back in its
// Completion. op is at most MaxOperation bytes and must not change.
func (c *Client) Submit(token uint64, op []byte, deadline message.Ticks) {
	c.queue = append(c.queue, operation{token: token, op: op, deadline: deadline, queued: c.now})
}

// Queued is the number of operations to be ordered that are in no request yet.
func (c *Client) Queued() int { return len(c.queue) }

// InFlight is the number of requests that wait for replies.
func (c *Client) InFlight() int { return len(c.flight) }

// Pending is the number of operations to be ordered that are queued or in flight.
func (c *Client) Pending() int {
	all := len(c.queue)
	for _, f := range c.flight {
		all += len(f.ops)
	}
	return all
}

// FlushReads sends the reads that are queued, and leaves the other operations for Flush.
func (c *Client) FlushReads(out *ClientEffects) {
	c.endLateRounds(out)
	c.startReads(out)
	c.askNews(out)
	if len(c.queue) == 0 {
		c.leaveLine()
	}
	holdsPlace := slices.ContainsFunc(c.abandoned, func(a *abandoned) bool { return a.place != nil })
	out.Wake = len(c.queue) > 0 || len(c.flight) > 0 || len(c.unread) > 0 || len(c.reads) > 0 || len(c.paused) > 0 || c.watch.token != 0 || holdsPlace
	out.Ended = c.ended
}

// next takes the next number. Numbers whose results a tardy or distant replica would send are
// passed over, as if they were done.
func (c *Client) next() {
	c.number++
	for range c.cfg.Members[1:] {
		id := Designated(c.session, c.number, len(c.cfg.Members))
		if suitable := c.repliesPromptly(id) && !c.isFarForReplies(id); suitable || c.number+1 >= c.acked+64 {
			return
		}
		c.end(c.number)
		c.number++
	}
}

// Designated is the replica of n that sends a request's result if it is longer than
// ShortResult; the others send its digest.
func Designated(s message.SessionID, number uint64, n int) int {
	return int((binary.BigEndian.Uint64(s[8:]) + number) % uint64(n))
}

// Clock moves time: unanswered requests are sent again, deadlines pass.
func (c *Client) Clock(now message.Ticks, out *ClientEffects) {
	if now <= c.now {
		return
	}
	c.now, c.backlog.blocked = now, false
	c.clockReads(out)
	c.forgetAbandoned(func(a *abandoned) bool { return now >= a.until })
	defer c.settle(out, len(out.Done))
	c.resume()
	c.queue = slices.DeleteFunc(c.queue, func(o operation) bool {
		if o.deadline <= now {
			out.Done = append(out.Done, o.fail(OutcomeNotDone, message.Busy))
			c.backlog.shedding = c.backlog.held && (o.blocked == 0 || c.backlog.shedding)
		}
		return o.deadline <= now
	})
	for _, f := range append([]*flight(nil), c.flight...) {
		alive := 0
		for i := range f.ops {
			o := &f.ops[i]
			if o.token != 0 && o.deadline <= now {
				out.Done = append(out.Done, o.fail(OutcomeUnknown, message.Done))
				o.token = 0
			}
			if o.token != 0 {
				alive++
			}
		}
		if f.place != nil && c.isRefused(f) {
			c.vacate(f)
		}
		c.lowerCeiling(f)
		if alive == 0 {
			c.abandon(f)
		} else if now >= f.retryAt {
			if f.urged {
				if c.replyArriving(f) {
					continue
				}
				c.blame(f.source)
			}
			c.retransmit(f, out)
		}
	}
}

// finish ends a request; its number is acknowledged, so that it can never
// execute later if it has not executed by then.
func (c *Client) finish(f *flight) {
	for i, other := range c.flight {
		if other == f {
			c.flight = append(c.flight[:i], c.flight[i+1:]...)
			break
		}
	}
	c.backlog.blocked = false
	c.end(f.request.Number)
}

// release takes a request out of the windows.
func (c *Client) release(f *flight) {
	c.window.Ended(f.sample)
	c.vacate(f)
}

// end acknowledges a number.
func (c *Client) end(number uint64) {
	c.over[number] = true
	for c.over[c.acked+1] {
		c.acked++
		delete(c.over, c.acked)
	}
}

// Receive takes a reply that came over the link of replica from.
func (c *Client) Receive(from int, p *message.Reply, out *ClientEffects) {
	if p.Session != c.session || from < 0 || from >= len(c.cfg.Members) {
		return
	}
	defer c.settle(out, len(out.Done))
	c.senders[from].silent = false
	if p.Status == message.Tentative {
		c.receiveTentative(from, p, out)
		return
	}
	if p.Status == message.Done && p.Full && message.ResultDigest(p.Result) != p.Digest {
		c.accuse(from, out)
		return
	}
	var f *flight
	for _, other := range c.flight {
		if other.request.Number == p.Number {
			f = other
		}
	}
	if f == nil {
		c.judgeLate(from, p, out)
		c.answerAbandoned(from, p.Number)
		return
	}
	if !p.Status.Definite() {
		f.lacking.Add(from)
	} else if f.answeredAt == 0 {
		f.answeredAt = c.now
	}
	if have := f.replies[from]; have != nil && (!p.Status.Definite() || have.Status == message.Done && p.Status != message.Done) {
		if p.Status == message.TooOld {
			c.forgotten(f, from, p, out)
		}
		return
	}
	f.replies[from] = p
	if p.Full {
		f.results[from] = p.Result
		c.noteResult(from, p.Result)
		c.paceReply(from, f, len(p.Result))
	}
	if p.Status == message.NoSpace {
		c.withdraw(f, out)
	}
	c.decide(f, out)
}

func (c *Client) accuse(replica int, out *ClientEffects) {
	c.timing.replicas[replica].suspect = true
	out.Accused = append(out.Accused, Accusation{replica, message.ReasonReply})
}

func (c *Client) judgeLate(from int, p *message.Reply, out *ClientEffects) {
	for _, d := range c.recent {
		if d.number == p.Number && p.Status == message.Done && (p.Seq != d.seq || p.Digest != d.digest) {
			c.accuse(from, out)
		}
	}
}

// decide counts replies that match in (session, number, seq, status, result
// digest): f+1 of them hold a correct one.
func (c *Client) decide(f *flight, out *ClientEffects) {
	weak := c.cfg.Size().Weak()
	for _, p := range f.replies {
		if p == nil || !p.Status.Definite() || p.Status == message.Reused && f.without != nil {
			continue
		}
		votes := 0
		var result []byte
		full := false
		for id, other := range f.replies {
			if other == nil || !matches(p, other) {
				continue
			}
			votes++
			if other.Full {
				result, full = f.results[id], true
			}
		}
		if votes < weak {
			continue
		}
		if p.Status == message.Done && !full {
			if !f.urged { // a resend makes every replica send the full result
				c.urge(f)
			}
			return
		}
		c.complete(f, p, result, out)
		return
	}
	c.decideTentative(f, out)
}

func matches(a, b *message.Reply) bool {
	return a.Status == b.Status && (a.Status != message.Done || a.Seq == b.Seq && a.Digest == b.Digest)
}

// complete ends a decided request and names who contradicted the decision.
func (c *Client) complete(f *flight, p *message.Reply, result []byte, out *ClientEffects) {
	c.finish(f)
	c.noteLatency(f)
	c.release(f)
	if p.Status != message.Done {
		outcome := OutcomeNotDone
		if f.sent > 1 || p.Status == message.TooOld {
			outcome = OutcomeUnknown
		}
		c.ended = c.ended || p.Status == message.Expired
		for _, o := range c.repeatEvictedReads(f.ops, p.Status) {
			if o.token != 0 {
				out.Done = append(out.Done, Completion{Token: o.token, Outcome: outcome, Status: p.Status})
			}
		}
		return
	}
	for id, other := range f.replies {
		if other != nil && other.Status == message.Done && !matches(p, other) {
			c.accuse(id, out)
		}
	}
	c.recency.noteRequest(c.cfg, p.Seq, f.launched)
	c.recent = append(c.recent, decided{p.Number, p.Seq, p.Digest})
	if len(c.recent) > 64 {
		c.recent = c.recent[1:]
	}
	if f.without != nil && p.Digest == message.ResultDigest(nil) {
		c.withdrawn(f, out)
		return
	}
	c.distribute(f, p.Seq, result, out)
}

// Cancel takes out the operations that nobody waits for, as left says, but for those in
// requests under way: they are definitely not done, and have no Completion.
func (c *Client) Cancel(left func(token uint64) bool) {
	gone := func(o operation) bool {
		if !left(o.token) {
			return false
		}
		c.downloads.end(o.token)
		return true
	}
	reading := func(d *reading) bool {
		if !left(d.token) {
			return false
		}
		c.downloads.abandon(d)
		return true
	}
	c.queue = slices.DeleteFunc(c.queue, gone)
	c.paused = slices.DeleteFunc(c.paused, func(p pausedOperation) bool { return gone(p.operation) })
	c.unread, c.reads = slices.DeleteFunc(c.unread, reading), slices.DeleteFunc(c.reads, reading)
}

// Unsent takes the operations that were never sent, all reads that were not
// ordered, and the Watch, out of an ended session, and calls yield for each.
func (c *Client) Unsent(yield func(token uint64, op []byte, deadline message.Ticks)) {
	for _, o := range c.queue {
		yield(o.token, o.op, o.deadline)
	}
	for _, p := range c.paused {
		yield(p.token, p.op, p.deadline)
	}
	for _, d := range append(c.reads, c.unread...) {
		yield(d.token, d.op, d.deadline)
	}
	if c.watch.token != 0 {
		yield(c.watch.token, nil, 0)
	}
	c.queue, c.paused, c.reads, c.unread, c.watch = nil, nil, nil, nil, watching{}
}

// Config is the group's configuration as this client knows it.
func (c *Client) Config() *message.Config { return c.cfg }

// DecodeReply opens a frame that came over the link of a replica: the link
// authenticates it. It returns nil for anything but a reply of that replica.
func (c *Client) DecodeReply(from int, f *wire.Frame) *message.Reply {
	m, err := message.Decode(c.cfg, f)
	if err != nil || m.Kind() != message.KindReply || m.Author() != from {
		return nil
	}
	return message.Body(m).(*message.Reply)
}
