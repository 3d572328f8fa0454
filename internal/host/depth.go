package host

import (
	"cmp"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Three fetches keep a near source busy, but over a round trip of 300 ms they bring only 2.5 MB a second. A source's
// window knows how much the path holds. So a transfer goes deeper in these steps:
//
//  1. It takes a source's quickest answer for the round trip.
//  2. After its first long answer, a source gets a fetch for each tick of the round trip, which is what it sends at
//     serveRate. Within that bound the window decides.
//  3. After a timeout the source is back at three fetches, until its next long answer.
//
// For example, a source that is 200 ms away gets up to 20 fetches, and then sends up to 25 MB a second.

const (
	maxDepth = 32 // fetches of one source under way

	// deepQueueID marks a fetch of the head with which v0.8 asks whether a source queues maxDepth fetches. The answer
	// is yes if it has no items, although the state is held.
	deepQueueID = keepAliveID - 1
)

// sourcePath is what a transfer has learnt of the way to one source. A liar can only change how much it is asked itself.
type sourcePath struct {
	quickest message.Ticks // the least latency plus 1; 0: it has not answered
	deep     bool          // see step 2
	size     int           // of the last long answer, if the source is distant
}

// depth returns how many fetches may be under way.
func (p *sourcePath) depth() int {
	if !p.deep {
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

// measurePath learns from a fetch that has just brought something.
func (t *transfer) measurePath(a *ask) {
	p, took := &t.sources[a.to].path, t.now-a.sent+1
	p.quickest = min(took, cmp.Or(p.quickest, took))
	if !a.long() || p.holds() == askEach {
		return
	}
	p.size, p.deep = a.size, true
}
