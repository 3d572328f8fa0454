package host

import (
	"cmp"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Three fetches keep a near source busy, but over a round trip of 300 ms they bring only 2.5 MB a second. A source's
// window knows how much the path holds. However, releases up to v0.7 queue only four fetches of a peer, and
// silently drop the rest. So a transfer goes deeper in these steps:
//
//  1. It takes a source's quickest answer for the round trip.
//  2. If that is long, it asks the source once whether it has a deep queue. An older release takes the question for
//     a fetch of the head, and sends that.
//  3. A source that has one gets a fetch for each tick of the round trip, which is what it sends at serveRate.
//     Within that bound the window decides.
//  4. After a timeout the source is back at three fetches, until it has answered the question again.
//
// For example, a source that is 200 ms away gets up to 20 fetches, and then sends up to 25 MB a second.

const (
	maxDepth = 32 // fetches of one source under way

	// deepQueueID marks the question of step 2. The answer is yes if it has no items, although the state is held.
	deepQueueID = keepAliveID - 1
)

// queueDepth is what a transfer knows of a source's queue.
type queueDepth uint8

const (
	queueUnknown queueDepth = iota
	queueShallow            // unless an answer is still to come
	queueDeep
)

// sourcePath is what a transfer has learnt of the way to one source. A liar can only change how much it is asked itself.
type sourcePath struct {
	quickest message.Ticks // the least latency plus 1; 0: it has not answered
	queue    queueDepth
	size     int // of the last long answer, if the source is distant
}

// depth returns how many fetches may be under way.
func (p *sourcePath) depth() int {
	if p.queue != queueDeep {
		return askEach
	}
	return p.holds()
}

// holds returns how many fetches keep the source busy.
func (p *sourcePath) holds() int { return int(min(max(p.quickest, askEach+1)-1, maxDepth)) }

// nextSize returns the room that a fetch needs in the window. On a long path the window opens
// by one answer at a time, so it would never have room for a larger one.
func (p *sourcePath) nextSize() int { return min(cmp.Or(p.size, askSize), askSize) }

// distance returns the round trip in ticks, less one that may be due to rounding. A source that has
// not answered yet is as far as the transfer is old.
func (p *sourcePath) distance(age message.Ticks) int {
	return int(min(max(cmp.Or(p.quickest, age+1), 2)-2, askTime))
}

// noteQueue takes the answer to the question of step 2.
func (p *sourcePath) noteQueue(b *message.StateBlob) {
	if p.queue == queueShallow && b.Held && len(b.Items) == 0 {
		p.queue = queueDeep
	}
}

func (p *sourcePath) forgetQueue() { p.queue = queueUnknown }

// measurePath learns from a fetch that has just brought something.
func (t *transfer) measurePath(a *ask) {
	p, took := &t.sources[a.to].path, t.now-a.sent+1
	p.quickest = min(took, cmp.Or(p.quickest, took))
	if !a.long() || p.holds() == askEach {
		return
	}
	p.size = a.size
	if p.queue == queueUnknown {
		p.queue = queueShallow
		t.send(a.to, &message.StateFetch{ID: deepQueueID, Seq: t.target.Seq, Part: message.StateHead})
	}
}
