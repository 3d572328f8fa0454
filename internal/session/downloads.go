package session

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// What a result of unknown size counts for, in bytes.
const (
	likelyBytes   = 64 << 10 // if it may be long: two fit a new window
	arrivingBytes = 1 << 20  // if it is arriving slowly
)

// downloads is the window of the long results that a session has asked for. A client learns
// a result's size only when it arrives, so a read counts for the size of recent ones.
type downloads struct {
	window flow.Window
	recent int                 // bytes of recent results above ShortResult; 0: there were none
	usual  message.Ticks       // that a long result has taken of late
	open   map[uint64]download // by token; bounded by the window and the reads under way
	stray  []strayAnswer       // likewise

	contended bool // writes got the last exact read ordered, so its unordered result was useless
}

// strayTicks is the least timeout of a strayAnswer, whose read may have been about to expire.
const strayTicks = 500

// strayAnswer is a result that is still on its way to a read that has ended or moved on.
type strayAnswer struct {
	sample          flow.Sample
	nonce           uint64
	source          int
	asked, deadline message.Ticks
}

type download struct {
	sample flow.Sample
	size   int
	began  message.Ticks
	late   bool // it was counted only once it was arriving, so its latency is unknown
}

// long reports whether results have lately been long.
func (w *downloads) long() bool { return w.recent > message.BriefResult }

// cost returns the bytes that a read counts for; 0 if its result is expected to be short.
func (w *downloads) cost(d *reading) int {
	switch {
	case d.page, d.long && !w.long(), d.unsure && w.recent == 0:
		return max(w.recent, likelyBytes)
	case w.long():
		return w.recent
	}
	return 0
}

// admit counts a read as in flight, and reports whether the window has room for it.
func (w *downloads) admit(d *reading, now message.Ticks) bool {
	size := w.cost(d)
	if !w.window.Admits(size) {
		return false
	}
	if size > 0 {
		w.begin(d.token, download{size: size, began: now})
	}
	return true
}

// arriving counts a result that was expected to be short, and is not.
func (w *downloads) arriving(token uint64) {
	if !w.has(token) {
		w.begin(token, download{size: arrivingBytes, late: true})
	}
}

func (w *downloads) has(token uint64) bool {
	_, ok := w.open[token]
	return ok
}

func (w *downloads) begin(token uint64, x download) {
	w.end(token)
	x.sample = w.window.Sent(x.size, true)
	w.open[token] = x
}

func (w *downloads) end(token uint64) {
	if x, ok := w.open[token]; ok {
		w.window.Ended(x.sample)
		delete(w.open, token)
	}
}

// abandon takes a read out of the window, but not the result that a replica still owes it.
func (w *downloads) abandon(d *reading) {
	if x, ok := w.open[d.token]; ok && d.source != message.FullFromAll && d.answers[d.source] == nil {
		w.stray = append(w.stray, strayAnswer{x.sample, d.nonce, d.source, d.asked, max(d.deadline, d.asked+strayTicks)})
		delete(w.open, d.token)
	}
	w.end(d.token)
}

// dropStray frees the window of the stray answers that are not expected any more.
func (w *downloads) dropStray(over func(strayAnswer) bool) {
	w.stray = slices.DeleteFunc(w.stray, func(s strayAnswer) bool {
		if !over(s) {
			return false
		}
		w.window.Ended(s.sample)
		return true
	})
}

// delivered learns from a result. Those that passed the window say nothing about the long
// ones that wait for it, so they do not lower the estimate.
func (w *downloads) delivered(token uint64, size int, now message.Ticks) {
	x, counted := w.open[token]
	if counted {
		w.recent -= w.recent / 4
	}
	if size > message.ShortResult {
		w.recent = max(w.recent, size)
	}
	if counted && !x.late && size > message.BriefResult && 8*size >= x.size {
		w.window.Delivered(x.sample, uint64(now-x.began))
		w.usual = max(now-x.began, w.usual-w.usual/4)
	}
	w.end(token)
}

// inTime reports whether a read that has waited for the window can still be answered.
func (w *downloads) inTime(d *reading, now message.Ticks) bool {
	read, need := flow.WaitingAt(now, d.queued, d.deadline), 3*w.usual
	if w.usual == 0 && w.long() { // no long result has been timed yet
		need = read.Waited
	}
	return read.InTime(need)
}

// settle frees the window of the ordered reads that out has completed since an index.
func (c *Client) settle(out *ClientEffects, from int) {
	for _, d := range out.Done[from:] {
		if d.Outcome == OutcomeDone {
			c.downloads.delivered(d.Token, len(d.Result), c.now)
		} else {
			c.downloads.end(d.Token)
		}
	}
}

// reclaimReads has the reads that a long result has crowded out of a request wait for the
// window again, and returns the other operations.
func (c *Client) reclaimReads(leftOut []operation) []operation {
	var reads []*reading
	leftOut = slices.DeleteFunc(leftOut, func(o operation) bool {
		if o.read != nil {
			c.downloads.end(o.token)
			o.read.deadline = o.deadline
			o.read.holdBack()
			reads = append(reads, o.read)
		}
		return o.read != nil
	})
	c.unread = append(reads, c.unread...)
	return leftOut
}

// maxEvictions is how often a read is ordered again because its result was no longer cached.
const maxEvictions = 2

// repeatEvictedReads has the reads of a request whose result is no longer cached wait for the
// window again, which is safe because they change nothing. It returns the operations that have failed.
func (c *Client) repeatEvictedReads(ops []operation, status message.ReplyStatus) (failed []operation) {
	var again []operation
	for _, o := range ops {
		if status == message.TooOld && o.token != 0 && o.read != nil && o.read.evicted < maxEvictions {
			o.read.evicted++
			again = append(again, o)
		} else {
			failed = append(failed, o)
		}
	}
	c.reclaimReads(again)
	return failed
}
