package session

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A session's own window bounds its bytes, but a client has a session for each keyspace, and a replica's pool
// counts the requests of all. So a request also needs a place in the window that the sessions of a group share:
//
//  1. That window follows the latency like a session's own, so it is large on a long path.
//  2. Sessions that find it full wait in line. After each request, a session goes to the end of the line.
//  3. A request gives its place up once the replicas refuse it, or only its result is missing. So a
//     keyspace that moves, or a long download, holds no others up.
//  4. Many clients together can overload the group even with their smallest windows, until every request times out.
//     So the window also has a ceiling: what the group has lately answered this client within its
//     least latency plus maxQueueing.
//  5. There is always room for one small request. Replicas that pace large ones let it pass, and its answer raises the ceiling.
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

// These are a fifth and three fifths of the default timeout, in ticks.
const maxQueueing, maxStay = 100, 300

// SharedWindow limits the requests that the sessions of one client have in flight to one group. The zero
// value is ready for use. Sessions may share it if they share a clock and are not used concurrently.
type SharedWindow struct {
	window flow.Window
	small  int           // requests in it that have a minPlace
	line   []*Client     // the sessions that wait, longest first; each at most once
	usual  message.Ticks // for which a request has lately kept its place
	quick  message.Ticks // like Client.quick

	ceiling  int           // by rule 4, in bytes; 0: there is none
	answered message.Ticks // when the newest request that was answered had been sent
	stay     message.Ticks // the least latency plus maxQueueing; 0: unknown
}

// place is what a request holds in a SharedWindow.
type place struct {
	sample flow.Sample
	size   int
	ahead  int // what was in the window once it had its place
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
	room := min(w.window.Size(), c.p.InFlightSize, cmp.Or(w.ceiling, c.p.InFlightSize)) - w.window.InFlight()
	passes := size <= minPlace && w.small == 0 // by rule 5
	for _, ahead := range w.line {
		if ahead == c || (room <= 0 && !passes) {
			break
		}
		room -= ahead.wanted
		passes = passes && ahead.wanted > minPlace
	}
	if room > 0 || passes {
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

// occupy gives a request its place. size is that of its operations.
func (c *Client) occupy(f *flight, size int) {
	w := c.shared
	if w == nil {
		return
	}
	size = placeFor(size)
	sample := w.window.Sent(size, false)
	f.place = &place{sample, size, w.window.InFlight()}
	if size == minPlace {
		w.small++
	}
}

// isLong reports whether a request's latency may be due to its own bytes.
func (f *flight) isLong() bool { return len(f.request.Frame().Raw()) > flow.MinWindow }

// lowerCeiling applies rule 4 to a request that is not answered yet. It says nothing about the
// group if it is long, or if a later one has been answered.
func (c *Client) lowerCeiling(f *flight) {
	w := c.shared
	if f.place == nil || w.stay == 0 || w.answered > f.began || f.isLong() {
		return
	}
	if age := c.now - f.began; age > w.stay {
		fits := max(f.place.ahead*int(w.stay)/int(age), minPlace)
		w.ceiling = min(cmp.Or(w.ceiling, fits), fits)
	}
}

// vacateAnswered frees the place of a request that has just been answered, and adjusts the window to its latency.
func (c *Client) vacateAnswered(f *flight) {
	if f.place == nil {
		return
	}
	w, took := c.shared, c.now-f.began
	w.window.Delivered(f.place.sample, uint64(took))
	w.answered, w.quick = max(w.answered, f.began), quickest(w.quick, took)
	w.stay = min(cmp.Or(w.stay, took+maxQueueing), took+maxQueueing)
	if f.place.ahead == f.place.size && !f.isLong() { // it was alone, so fewer requests would not have made it quicker
		w.stay = max(w.stay, min(took+maxQueueing, maxStay))
	}
	if w.ceiling > 0 && took <= w.stay {
		w.ceiling = max(w.ceiling, f.place.ahead*int(w.stay)/int(max(took, w.stay/2)))
	}
	c.vacate(f)
}

// vacate frees a request's place, if it has one.
func (c *Client) vacate(f *flight) {
	if w := c.shared; f.place != nil {
		w.window.Ended(f.place.sample)
		if f.place.size == minPlace {
			w.small--
		}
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
	usual, quick, inFlight := c.usual, c.quick, c.window.InFlight()
	if w := c.shared; w != nil { // the session may have no samples of its own
		usual, quick, inFlight = max(usual, w.usual), w.quick, inFlight+w.window.InFlight()
	}
	first := c.backlog.next(c.queue, c.now, usual)
	if first < 0 && inFlight == 0 { // nothing else would show that a stall is over
		return c.backlog.next(c.queue, c.now, quick)
	}
	return first
}
