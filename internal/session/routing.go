package session

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Owns reports whether an answer is for this session, given its nonce or, for a reply,
// the last eight bytes of its session ID as a big-endian number.
func (c *Client) Owns(nonce uint64) bool { return (nonce-c.nonces())%message.HeldOffset <= c.asked }

// Resend repeats the requests in flight and the watch by the next tick. Unlike Follow,
// it keeps the answers so far.
func (c *Client) Resend() {
	for _, f := range c.flight {
		f.retryAt, f.blindAt, f.gap = c.now, c.now, c.p.Retry
		c.vacate(f) // the group may not serve the keyspace for a long time
	}
	c.watch.askAt = c.now
}

// Follow goes on in a later epoch: what is under way is asked anew of its
// members, whose answers alone count.
func (c *Client) Follow(next *message.Config) {
	c.leaveWindow()
	c.cfg = next
	n := len(next.Members)
	c.heard, c.tardy = make([]uint64, n), make([]message.Ticks, n)
	c.senders, c.timing, c.recency = make([]sender, n), newTiming(next), new(Recency)
	c.least = 0 // the new members may be further away
	c.enteredAt = c.now + 10*c.p.Retry
	c.downloads.dropStray(func(strayAnswer) bool { return true })
	for id := range c.heard {
		c.heard[id] = c.asked
	}
	for _, f := range c.flight {
		f.replies, f.results, f.forgot, f.urged = make([]*message.Reply, n), make([][]byte, n), 0, false
		f.tentative, f.answeredAt = nil, 0
		f.launched.elsewhere = true
		f.retryAt, f.blindAt, f.gap, f.source = c.now, c.now, c.p.Retry, Designated(c.session, f.request.Number, n)
	}
	for _, d := range c.reads {
		d.answers, d.retryAt, d.frame, d.source = make([]*readVote, n), c.now, nil, message.FullFromAll
		d.first, d.indexing.doubtful = firstRound{}, false
	}
	for _, d := range slices.Concat(c.reads, c.unread) {
		d.stale.on, d.stale.replicas = false, 0
	}
	c.watch.said, c.watch.askAt = make([]uint64, n), c.now
}

// Postpone gives each operation that has not been sent the deadline that later returns
// for its token, unless it has a later one or the replicas hold it back.
func (c *Client) Postpone(later func(token uint64) message.Ticks) {
	move := func(o *operation) {
		if deadline := later(o.token); deadline > o.deadline && o.blocked <= promptResubmits {
			o.queued, o.deadline = min(o.queued+deadline-o.deadline, c.now), deadline // or it would seem about to time out
		}
	}
	for i := range c.queue {
		move(&c.queue[i])
	}
	for _, d := range c.unread {
		if d.indexing.resumeAt == 0 {
			move(&d.operation)
		}
	}
}

// relayTicks is how long a result may take to reach a coordinator: 2 MiB at 10 Mbit/s.
const relayTicks = 200

// relay is what a session knows of its path through a coordinator.
type relay struct {
	relayed bool
	pace    message.Ticks // that large requests have lately taken for each MiB; 0: unknown
}

// Relay says whether the session's frames go through a coordinator. Its reads are then
// ordered, and its timers allow for the additional hop.
func (c *Client) Relay(relayed bool) { c.relayed = relayed }

func (c *Client) notePace(f *flight) {
	if size := len(f.request.Frame().Raw()); size >= flow.MinWindow {
		c.pace = max((c.now-f.began+1)<<20/message.Ticks(size), c.pace/2)
	}
}

// transit returns the time that the requests in flight may take to reach the replicas. A
// coordinator sends each to all of them, and drops what exceeds its rate limit, so a path
// that has proved fast gets less.
func (c *Client) transit() message.Ticks {
	size := c.window.InFlight()
	if !c.relayed {
		return message.Ticks(flow.Transit(size))
	}
	slow := message.Ticks(flow.Transit(size * (1 + len(c.cfg.Members))))
	if c.pace == 0 {
		return slow
	}
	return min(slow, 3*c.pace*message.Ticks(size)>>20)
}

// Waited returns for how long the oldest request has been in flight, and the longest wait of
// any that the transfer of its bytes, or of its result, does not explain.
func (c *Client) Waited() (oldest, unexplained message.Ticks) {
	for _, f := range c.flight {
		oldest = max(oldest, c.now-f.began)
		due := f.began + c.transit()
		if f.urged {
			due = f.dueAt
		}
		if c.now > due && (!f.urged || !c.replyArriving(f)) {
			unexplained = max(unexplained, c.now-due)
		}
	}
	return oldest, unexplained
}
