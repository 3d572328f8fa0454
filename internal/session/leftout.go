package session

import (
	"slices"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// promptResubmits is how often a blocked operation is resubmitted at once: most locks end
	// within two rounds.
	promptResubmits = 2
	// maxResubmitTicks is the longest pause. A replica keeps new locks out of the operation's
	// range for as little as 300 ms after each attempt.
	maxResubmitTicks = 25
)

// pausedOperation was left out of replies again and again, and waits to be resubmitted.
type pausedOperation struct {
	operation
	until message.Ticks
}

// fail returns the Completion of an operation that has reached its deadline, or yields.
func (o *operation) fail(outcome Outcome, why message.ReplyStatus) Completion {
	return Completion{Token: o.token, Outcome: outcome, Status: why, Blocked: o.blocked > 0}
}

// distribute ends the operations of an executed request, and resubmits those that its result
// leaves out.
//
// A request that costs too much loses its last operations, but never the first. Any other that
// is left out is blocked, for example by a lock.
func (c *Client) distribute(f *flight, seq message.Seq, result []byte, out *ClientEffects) {
	results, rejections, err := message.DecodeOutcomes(result, len(f.ops))
	leftOut := func(i int) bool {
		_, rejected := rejections[i]
		return err == nil && !rejected && results[i] == nil
	}
	cut := len(f.ops)
	for cut > 0 && leftOut(cut-1) {
		cut--
	}
	var again []operation
	for i, o := range f.ops {
		switch why, rejected := rejections[i]; {
		case o.token == 0:
		case leftOut(i) && (c.fixedTimers || cut > 0 && i >= cut):
			again = append(again, o)
		case leftOut(i) && o.read != nil && o.read.yields && o.blocked >= promptResubmits:
			out.Done = append(out.Done, o.fail(OutcomeNotDone, message.Busy))
		case leftOut(i):
			if o.blocked++; !c.pause(o) {
				again = append(again, o)
			}
		case err != nil:
			out.Done = append(out.Done, Completion{Token: o.token, Outcome: OutcomeDone, Status: message.Done, Seq: seq})
		case rejected:
			out.Done = append(out.Done, Completion{Token: o.token, Outcome: OutcomeNotDone, Status: why, Seq: seq})
		default:
			out.Done = append(out.Done, Completion{Token: o.token, Outcome: OutcomeDone, Status: message.Done, Seq: seq, Result: results[i]})
		}
	}
	if cut == 0 && len(again) > 1 && !c.fixedTimers { // the first may be both blocked and costly
		again = append(again[1:], again[0])
	}
	if len(result) > message.BriefResult {
		again = c.reclaimReads(again)
	}
	c.queue = slices.Insert(c.queue, 0, again...)
}

// pause holds a blocked operation back, and reports false if it is to be resubmitted at once.
// One that would be in flight at its deadline is not sent again, so that its outcome is definite.
func (c *Client) pause(o operation) bool {
	if o.blocked <= promptResubmits {
		return false
	}
	until := c.now + min(message.Ticks(1)<<min(o.blocked-promptResubmits, 8), maxResubmitTicks)
	if until+max(tightMargin*c.usual, c.p.Retry) >= o.deadline {
		until = o.deadline
	}
	c.downloads.end(o.token)
	c.paused = append(c.paused, pausedOperation{o, until})
	return true
}

// resume queues the operations whose pause is over. Those that were left out together take
// turns at being first, as in distribute.
func (c *Client) resume() {
	var due []operation
	c.paused = slices.DeleteFunc(c.paused, func(p pausedOperation) bool {
		if p.until <= c.now {
			due = append(due, p.operation)
		}
		return p.until <= c.now
	})
	if len(due) > 0 {
		c.queue = slices.Concat(due[1:], due[:1], c.queue)
	}
}
