package transport

import (
	"errors"
	"net/netip"
	"slices"
	"time"
)

// A server whose links wait for CPU time lets newcomers wait instead. ServerOptions.Delay says how long they do:
//
//  1. Beyond toleratedDelay, the server pauses between two handshakes for the excess. No refund shortens that.
//     So hosts that arrive together join at the rate at which the earlier ones are served.
//  2. A connection that could not get its turn within greetWait is turned away at once, which costs the least.
//  3. From overloadDelay on, the few handshakes that still begin let in only keys that have less than half
//     of an equal share of the links. A key that has most of the links can thus not keep the others out.
//     No link is closed.
//  4. The pauses leave so few turns that a flood from 16 networks could take them all. So a network whose last
//     handshake has proven no current key is suspect for suspectTime, and waits behind all that are not.
//
// Dialers that claim a protected key have queues of their own without a pause, and rule 3 spares their first links.
const (
	toleratedDelay = 50 * time.Millisecond
	overloadDelay  = 250 * time.Millisecond // half of the default view timeout
	suspectTime    = time.Minute            // at the longest pause, a flood then needs 300 networks
)

var errOverloaded = errors.New("the node has no CPU time left for more clients")

// handshakePause applies rule 1.
func (s *Server) handshakePause() time.Duration {
	return max(min(s.options.Delay(), overloadDelay)-toleratedDelay, 0)
}

// hopeless applies rule 2 to a connection of a network.
func (h *handshakes) hopeless(from netip.Prefix) bool {
	return h.pause() > 0 && h.delay(from) > greetWait
}

// refusesForDelay applies rule 3 to a connection that has proven its key. The caller holds s.mu.
func (s *Server) refusesForDelay(key Key) bool {
	if s.options.Delay() < overloadDelay {
		return false
	}
	own := 1
	if links := s.links.keys[key]; links != nil {
		own += links.count
	}
	return 2*own*len(s.links.keys) >= s.links.count && (own > protectedPerKey || !s.options.Protected(key))
}

// suspect reports whether rule 4 applies to a network.
func (q *networkQueue) suspect(now time.Time) bool { return now.Sub(q.unprovenAt) < suspectTime }

// proven notes that the handshake of a turn has proven a current key.
func (h *handshakes) proven(t *turn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	t.queue.unprovenAt = time.Time{}
}

// rivals counts the waiting networks with which one takes turns during pauses. The caller holds h.mu.
func (h *handshakes) rivals(q *networkQueue, now time.Time) (count int) {
	for _, other := range h.rotation {
		if q.suspect(now) || !other.suspect(now) {
			count++
		}
	}
	return count
}

// nextNetwork returns the place in the rotation of the network whose turn it is, or -1. The caller holds h.mu.
func (h *handshakes) nextNetwork(now time.Time) int {
	if h.pause() > 0 {
		if at := slices.IndexFunc(h.rotation, func(q *networkQueue) bool { return q.gate.open(now) && !q.suspect(now) }); at >= 0 {
			return at
		}
	}
	return slices.IndexFunc(h.rotation, func(q *networkQueue) bool { return q.gate.open(now) })
}
