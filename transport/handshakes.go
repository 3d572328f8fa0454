package transport

import (
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// A handshake costs a server half a millisecond of CPU time before it knows who is at the other
// end, so a flood must be rate-limited. But a thousand honest hosts that start together, perhaps
// behind one address, look like a flood until they have proven their keys. The server therefore
// limits only the handshakes that turn out to be wasted:
//
//  1. A connection whose hello has arrived waits in the queue of its network.
//  2. A handshake begins when it can take a turn from two token buckets: that of its network,
//     and that of all networks. The networks that wait are served in rotation.
//  3. If it proves a current key and becomes a link, both turns are refunded, as far as the key's
//     allowance goes (see allowances). The next connection of that network begins at once.
//  4. If that link ends within shortLife, the turns are charged again. A network that has run
//     up a debt pays wastedTurns more for a connection that brought no frame.
//
// For example, 1,000 hosts behind one address connect at once. The first 65 begin, each that
// finishes lets another begin, and all are in as soon as the CPU allows. A flood without a key
// from that address gets 65 handshakes, and then 33 a second.

// The limits on handshakes that are not refunded.
const (
	greetGap    = 30 * time.Millisecond // of one network
	greetGapAll = 5 * time.Millisecond
	greetBurst  = 64

	// reserveGaps stretches both gaps in the queues of the dialers that claim a protected key.
	// Anybody can make that claim, so these queues must add little to a flood.
	reserveGaps = 8

	wastedTurns  = 7
	maxWasteDebt = 2 * time.Second // so that a debt ends soon after a flood
	shortLife    = 10 * time.Second

	// greetWait is how long a connection may wait for its handshake. It outlasts any debt,
	// and leaves the dialer time to finish within handshakeTimeout.
	greetWait = maxWasteDebt + time.Second
)

var errCrowd = errors.New("handshake rate limit exceeded")

// handshakes decides when the handshakes of a server begin. It is safe for concurrent use.
type handshakes struct {
	perNetwork, inAll rate
	pause             func() time.Duration // after each handshake that begins; see overload.go

	mu       sync.Mutex
	all      gate
	resumeAt time.Time                          // the end of the last pause
	networks sparse[netip.Prefix, networkQueue] // those with a debt, with a turn that is not settled, or that are suspect
	rotation []*networkQueue                    // those in which somebody waits, in the order of their turns
	waiting  int                                // in all queues
	timer    *time.Timer                        // calls dispatch when a gate opens; nil until somebody has waited
}

// networkQueue is what handshakes knows of one network.
type networkQueue struct {
	gate    gate
	waiting []*turn // oldest first; the server's limit on unproven connections bounds them
	running int     // turns that were granted and are not settled

	unprovenAt time.Time // when its last handshake began; zero once one has proven a current key
}

// turn is one connection's claim to a handshake. The mutex of handshakes guards its fields.
type turn struct {
	queue   *networkQueue
	decided chan struct{} // closed when it stops waiting
	granted bool
	waited  bool // it was not granted at once
	inDebt  bool // when it was granted, its network had wasted half of its burst
}

func newHandshakes(gaps time.Duration) *handshakes {
	return &handshakes{perNetwork: rate{gaps * greetGap, greetBurst}, inAll: rate{gaps * greetGapAll, greetBurst}, pause: noPause}
}

func noPause() time.Duration { return 0 }

// open reports whether a handshake of some network may begin. The caller holds h.mu.
func (h *handshakes) open(now time.Time) bool { return h.all.open(now) && !h.resumeAt.After(now) }

// queueOf returns the queue of a network. The caller holds h.mu.
func (h *handshakes) queueOf(from netip.Prefix, now time.Time) *networkQueue {
	return h.networks.get(from, func(q *networkQueue) bool {
		return len(q.waiting) == 0 && q.running == 0 && !q.suspect(now) && !q.gate.next.After(h.perNetwork.saved(now))
	})
}

// delay estimates how long a connection of a network would wait, if nothing were refunded.
func (h *handshakes) delay(from netip.Prefix) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	q := h.queueOf(from, now)
	behind := func(g gate, others int, r rate) time.Duration {
		return max(g.next.Sub(now), 0) + time.Duration(others)*r.gap
	}
	paused := time.Duration((len(q.waiting)+1)*h.rivals(q, now)) * h.pause() // each network may have as many
	return max(behind(q.gate, len(q.waiting), h.perNetwork), behind(h.all, len(h.rotation), h.inAll), paused)
}

// join queues a connection. Once the turn is decided, and if it was granted, settle must follow.
func (h *handshakes) join(from netip.Prefix) *turn {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	t := &turn{queue: h.queueOf(from, now), decided: make(chan struct{})}
	if t.queue.waiting = append(t.queue.waiting, t); len(t.queue.waiting) == 1 {
		h.rotation = append(h.rotation, t.queue)
	}
	h.waiting++
	h.dispatch(now)
	t.waited = !t.granted
	return t
}

// withdraw ends the wait of a turn, unless it is decided already. It reports whether the turn was granted.
func (h *handshakes) withdraw(t *turn) (granted bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if at := slices.Index(t.queue.waiting, t); at >= 0 {
		h.decide(t.queue, at)
		h.dispatch(time.Now())
	}
	return t.granted
}

// settle ends a granted turn, whose cost is either kept or refunded.
func (h *handshakes) settle(t *turn, refund bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now, q := time.Now(), t.queue
	if q.running--; !refund {
		return
	}
	q.gate.refund(h.perNetwork)
	h.all.refund(h.inAll)
	// The refund stays with this network. Otherwise a flood from other networks would use it up.
	if len(q.waiting) > 0 && q.gate.open(now) && h.open(now) {
		h.grant(q, now)
	}
	h.dispatch(now)
}

// charge bills a network for a connection that has ended: refunded says that its turn is taken
// again, and wasted that it costs wastedTurns more. Only that network goes into debt.
func (h *handshakes) charge(from netip.Prefix, refunded, wasted bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	q := h.queueOf(from, now)
	if refunded {
		q.gate.charge(now, h.perNetwork, 1, maxWasteDebt)
		h.all.charge(now, h.inAll, 1, h.inAll.gap)
	}
	if wasted {
		q.gate.charge(now, h.perNetwork, wastedTurns, maxWasteDebt)
	}
}

// dispatch grants the turns that the gates allow, and sets the timer for the next. The caller holds h.mu.
func (h *handshakes) dispatch(now time.Time) {
	for h.open(now) {
		at := h.nextNetwork(now)
		if at < 0 {
			break
		}
		q := h.rotation[at]
		h.rotation = append(slices.Delete(h.rotation, at, at+1), q)
		h.grant(q, now)
	}
	switch {
	case len(h.rotation) > 0:
		h.wakeAfter(h.nextTurn(now).Sub(now))
	case h.timer != nil:
		h.timer.Stop()
	}
}

// nextTurn returns when time alone may let a waiting connection begin. The caller holds h.mu.
func (h *handshakes) nextTurn(now time.Time) time.Time {
	if h.resumeAt.After(now) {
		return h.resumeAt
	}
	if !h.all.open(now) {
		return h.all.next
	}
	return slices.MinFunc(h.rotation, func(a, b *networkQueue) int { return a.gate.next.Compare(b.gate.next) }).gate.next
}

func (h *handshakes) wakeAfter(wait time.Duration) {
	if h.timer != nil {
		h.timer.Reset(wait)
		return
	}
	h.timer = time.AfterFunc(wait, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.dispatch(time.Now())
	})
}

// grant lets the oldest connection of a queue begin. The caller holds h.mu.
func (h *handshakes) grant(q *networkQueue, now time.Time) {
	t := q.waiting[0]
	debt := q.gate.next.Add(-time.Duration(q.running) * h.perNetwork.gap) // without the turns that may be refunded
	t.granted, t.inDebt = true, debt.After(now.Add(-greetBurst/2*h.perNetwork.gap))
	q.running++
	q.unprovenAt = now
	q.gate.take(now, h.perNetwork)
	h.all.take(now, h.inAll)
	h.resumeAt = now.Add(h.pause())
	h.decide(q, 0)
}

// decide takes a turn out of its queue, and wakes its connection. The caller holds h.mu.
func (h *handshakes) decide(q *networkQueue, at int) {
	close(q.waiting[at].decided)
	h.waiting--
	if q.waiting = slices.Delete(q.waiting, at, at+1); len(q.waiting) == 0 {
		h.rotation = slices.DeleteFunc(h.rotation, func(other *networkQueue) bool { return other == q })
	}
}

// length returns how many connections wait.
func (h *handshakes) length() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.waiting
}

// allowances bound the refunds that one key can get, because a key may be in hostile hands. A key
// can fill the server from one network at once, and then has the rate of one more network. All its
// networks together get twice that, so one of them cannot use up what the others need.
type allowances struct {
	burst   int // the links that the server can hold
	keys    gates[Key]
	origins gates[origin]
}

// take uses up one refund, and reports false if none is left.
func (a *allowances) take(p origin, now time.Time) bool {
	perOrigin, perKey := rate{greetGap, a.burst}, rate{greetGap / 2, 2 * a.burst}
	own, shared := a.origins.of(p, now, perOrigin), a.keys.of(p.key, now, perKey)
	if !own.open(now) || !shared.open(now) {
		return false
	}
	own.take(now, perOrigin)
	shared.take(now, perKey)
	return true
}
