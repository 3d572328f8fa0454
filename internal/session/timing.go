package session

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	maxLatency    = 500  // ticks that a sample counts for at most
	peakTicks     = 200  // for which a sample outweighs lower ones, beyond twice its own length
	forgetTicks   = 1000 // after that, until it is forgotten without a newer one
	repeatFactor  = 2    // latencies until a read is asked again
	orderFactor   = 4    // latencies until an unanswered read may be ordered
	overdueFactor = 3    // times ClientParams.Retry from a read's first timeout to its second
)

// Timing is what a client has learnt of how quickly one group answers. The zero value knows
// nothing. Sessions may share it if they share a clock and are not used concurrently.
type Timing struct {
	replicas []replicaTiming
	answers  flow.Paces    // of reads that waited for one replica, from the question on
	replies  flow.Paces    // of the results of requests, from the agreement on their digests on
	executed message.Ticks // when the newest request that was answered had been sent
	silentAt message.Ticks // of the first question since the group last answered; 0: there is none
	repeatAt message.Ticks // until then that silence allows no further retransmission without a sign of loss
	probeAt  message.Ticks // until then a read that was ordered on trial is awaited

	disagreesUntil message.Ticks // see disagreementTicks

	// See checkSilence.
	repliedAt  message.Ticks // when a request was last answered
	checkedAt  message.Ticks
	checkPause message.Ticks // from checkedAt to the next check
}

type replicaTiming struct {
	standing

	peak    message.Ticks // the longest that a short answer has lately taken
	holdsTo message.Ticks // from then on a lower sample replaces it
	heardAt message.Ticks // its last answer to a read

	heldUntil message.Ticks // see isHeld
}

func newTiming(cfg *message.Config) *Timing {
	n := len(cfg.Members)
	return &Timing{replicas: make([]replicaTiming, n), answers: make(flow.Paces, n), replies: make(flow.Paces, n)}
}

// stopwatch times one question at a time on the path to one replica.
type stopwatch struct {
	question uint64 // 0: none
	began    message.Ticks
}

// ShareTiming makes the session use and add to what other sessions know of its group. It
// lasts until Follow.
func (c *Client) ShareTiming(t *Timing) {
	if c.timing = t; len(t.replicas) != len(c.cfg.Members) {
		*t = *newTiming(c.cfg)
	}
}

// DisableBackoff makes the session retry reads on fixed timers, and resubmit at once what a
// reply leaves out. Tests compare the back-off with that.
func (c *Client) DisableBackoff() { c.fixedTimers = true }

// noteExecuted learns from a request that has just been answered.
func (t *Timing) noteExecuted(f *flight, now message.Ticks) {
	t.repliedAt, t.checkPause = now, 0
	t.executed, t.probeAt = max(t.executed, f.began), 0
	t.endSilence()
}

func (t *Timing) endSilence() { t.silentAt, t.repeatAt = 0, 0 }

// timeQuestion starts the idle stopwatches of the replicas that were just asked a question.
func (c *Client) timeQuestion(asked quorum.Set) {
	c.timing.silentAt = cmp.Or(c.timing.silentAt, c.now)
	for id := range c.senders {
		if w := &c.senders[id].stopwatch; w.question == 0 && asked.Has(id) {
			*w = stopwatch{c.asked, c.now}
		}
	}
}

// timeAnswer learns from a replica's answer to a question, also if no read waits for it any
// more. The time of a long result says more about its length than about the replica.
//
// An early answer says nothing about the read barrier. So it leaves the stopwatch to a question that it has
// overtaken, and lowers only a peak that is forgotten.
func (c *Client) timeAnswer(from int, question uint64, a *message.ReadAnswer) {
	r, w := &c.timing.replicas[from], &c.senders[from].stopwatch
	r.heardAt, r.silentUntil = max(r.heardAt, c.now), 0
	early, holdsTo := a.IsEarly(), r.holdsTo
	if question < w.question || early && question > w.question && c.now-w.began < maxLatency {
		return
	}
	if early {
		holdsTo += forgetTicks
	}
	long := slices.ContainsFunc(a.Items, func(x message.ReadItem) bool { return len(x.Result) > message.BriefResult })
	if took := min(c.now-w.began, maxLatency); question == w.question && !long && (took >= r.peak || c.now >= holdsTo) {
		r.peak, r.holdsTo = took, c.now+peakTicks+2*took
	}
	*w = stopwatch{}
}

// latency returns the longest time that f+1 replicas have lately taken to answer. A quorum
// may need one of them, and liars alone cannot raise it.
func (c *Client) latency() message.Ticks {
	return c.longestOfWeak(func(r *replicaTiming) message.Ticks { return r.peak })
}

// workTicks is latency without the replicas' distances. It is mostly the wait at the read barrier.
func (c *Client) workTicks() message.Ticks {
	return c.longestOfWeak(func(r *replicaTiming) message.Ticks { return r.peak - min(r.peak, message.Ticks(r.roundTrip/tick)) })
}

// longestOfWeak returns the longest time that f+1 replicas with recent samples reach.
func (c *Client) longestOfWeak(took func(*replicaTiming) message.Ticks) (longest message.Ticks) {
	replicas := c.timing.replicas
	for i := range replicas {
		slow, ticks := 0, took(&replicas[i])
		for j := range replicas {
			if took(&replicas[j]) >= ticks && c.now < replicas[j].holdsTo+forgetTicks {
				slow++
			}
		}
		if slow >= c.cfg.Size().Weak() && !c.fixedTimers {
			longest = max(longest, ticks)
		}
	}
	return longest
}

// isAbsent reports whether reads should not wait for a replica. A stall makes all replicas
// quiet, so the group must also have executed a request well after the replica's last answer.
func (c *Client) isAbsent(id int) bool {
	return c.isQuiet(id) && (c.fixedTimers || c.timing.executed > c.timing.replicas[id].heardAt+overdueFactor*c.p.Retry)
}
