package session

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/pbft/internal/message"
)

// A session's own window bounds its bytes, but a client has a session for each keyspace, and a replica's pool
// counts the requests of all. So a request also needs a place in the window that the sessions of a group share:
//
//  1. That window follows the latency like a session's own, so it is large on a long path.
//  2. Sessions that find it full wait in line. After each request, a session goes to the end of the line.
//  3. A request that the replicas refuse gives its place up, so that a keyspace that moves holds no others up.
//
// For example, 2,000 sessions each get a write at once. 256 send it, and the others follow as answers come.
// If none come, the writes that still wait fail definitely at their deadline.

// A request counts for its bytes, within these bounds.
const (
	// minPlace stands for the cost of a signature and a reply. It makes ClientParams.InFlightSize 2,048
	// requests, which is what a replica's pool lends to one key.
	minPlace = 4 << 10
	// maxPlace keeps all requests of one session within half of the smallest window, so that large writes
	// on a slow link leave room for the other sessions.
	maxPlace = 64 << 10
	// minSharedWindow is 256 small requests: enough to fill the replicas' batches however late they answer.
	minSharedWindow = 256 * minPlace
)

// SharedWindow limits the requests that the sessions of one client have in flight to one group. The zero
// value is ready for use. Sessions may share it if they share a clock and are not used concurrently.
type SharedWindow struct {
	window flow.Window
	line   []*Client     // the sessions that wait, longest first; each at most once
	usual  message.Ticks // for which a request has lately kept its place
}

// ShareWindow makes the session's requests wait for room in w. That lasts until Follow. Others wait for this
// session in turn, so the driver must call Clock and Flush at each tick for as long as ClientEffects.Wake is set.
func (c *Client) ShareWindow(w *SharedWindow) {
	if c.shared != w {
		c.leaveWindow()
		c.shared = w
		w.window.SetFloor(minSharedWindow)
	}
}

func (c *Client) leaveWindow() {
	c.leaveLine()
	for _, f := range c.flight {
		c.vacate(f)
	}
	for _, a := range c.abandoned {
		c.vacate(a.flight)
	}
	c.shared = nil
}

func placeFor(size int) int { return min(max(size, minPlace), maxPlace) }

// takeTurn reports whether there is room beside what the sessions ahead want. Otherwise the session waits in line.
func (c *Client) takeTurn(size int) bool {
	w := c.shared
	if w == nil {
		return true
	}
	room := min(w.window.Size(), c.p.InFlightSize) - w.window.InFlight()
	for _, ahead := range w.line {
		if ahead == c || room <= 0 {
			break
		}
		room -= ahead.wanted
	}
	if room > 0 {
		c.leaveLine()
		return true
	}
	if c.wanted == 0 {
		w.line = append(w.line, c)
	}
	c.wanted = placeFor(size)
	return false
}

func (c *Client) leaveLine() {
	if c.wanted > 0 {
		at := slices.Index(c.shared.line, c)
		c.shared.line, c.wanted = slices.Delete(c.shared.line, at, at+1), 0
	}
}

// occupy gives a request its place.
func (c *Client) occupy(f *flight) {
	if c.shared != nil {
		place := c.shared.window.Sent(placeFor(len(f.request.Frame().Raw())), false)
		f.place = &place
	}
}

// vacate frees a request's place, if it has one.
func (c *Client) vacate(f *flight) {
	if w := c.shared; f.place != nil {
		w.window.Ended(*f.place)
		w.usual, f.place = max(c.now-f.began, w.usual-w.usual/4), nil
	}
}

// isRefused reports whether a correct replica has refused a request for a reason that may not concern other
// sessions. Busy usually means that the pool is full, which does concern them, so it counts only after 1 s.
func (c *Client) isRefused(f *flight) bool {
	refusals := 0
	for _, p := range f.replies {
		if p == nil || p.Status.Definite() {
			continue
		}
		if p.Status != message.Busy || c.now >= f.began+10*c.p.Retry {
			refusals++
		}
	}
	return refusals >= c.cfg.Size().Weak()
}

// nextOperation returns the operation of the queue to send next, or -1.
func (c *Client) nextOperation() int {
	usual, inFlight := c.usual, c.window.InFlight()
	if w := c.shared; w != nil { // the session may have no samples of its own
		usual, inFlight = max(usual, w.usual), inFlight+w.window.InFlight()
	}
	first := c.backlog.next(c.queue, c.now, usual)
	if first < 0 && inFlight == 0 { // nothing else would show that a stall is over
		return c.backlog.next(c.queue, c.now, c.quick)
	}
	return first
}
