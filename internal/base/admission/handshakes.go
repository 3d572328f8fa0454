package admission

import (
	"net/netip"
	"slices"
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
//  4. If that link ends within ShortLife, the turns are charged again. A network that has run
//     up a debt pays WastedTurns more for a connection that brought no frame.
//
// For example, 1,000 hosts behind one address connect at once. The first 65 begin, each that
// finishes lets another begin, and all are in as soon as the CPU allows. A flood without a key
// from that address gets 65 handshakes, and then 33 a second.
//
// A server whose links wait for CPU time lets newcomers wait instead:
//
//  5. Beyond ToleratedDelay, it pauses between two handshakes for the excess. No refund shortens that.
//     So hosts that arrive together join at the rate at which the earlier ones are served.
//  6. A connection that could not get its turn within HandshakeWait is turned away at once, which costs the least.
//  7. The pauses leave so few turns that a flood from 16 networks could take them all. So a network whose last
//     handshake has proven no current key is suspect for SuspectTime, and waits behind all that are not.
const (
	// NetworkGap gives the wasted handshakes of one network a sixtieth of a core.
	NetworkGap = 30 * time.Millisecond
	// TotalGap gives those of all networks a tenth.
	TotalGap = 5 * time.Millisecond
	// HandshakeBurst is also how many handshakes run at once, which keeps a server busy over a round trip of 30 ms.
	HandshakeBurst = 64
	// ReserveGaps stretches both gaps in the queues of the dialers that claim a protected key.
	// Anybody can make that claim, so these queues must add little to a flood.
	ReserveGaps = 8

	// WastedTurns leaves a network that only wastes four handshakes a second.
	WastedTurns = 7
	// MaxHandshakeDebt lets a debt end soon after a flood.
	MaxHandshakeDebt = 2 * time.Second
	// ShortLife is the age from which a link has been worth its handshake, so that a fleet may restart.
	ShortLife = 10 * time.Second
	// HandshakeWait is how long a connection may wait for its turn. It outlasts any debt,
	// and leaves the dialer time to finish within its timeout of 5 s.
	HandshakeWait = MaxHandshakeDebt + time.Second

	// ToleratedDelay is well above what a batch of requests causes.
	ToleratedDelay = 50 * time.Millisecond
	// OverloadDelay is half of the default view timeout.
	OverloadDelay = 250 * time.Millisecond
	// SuspectTime makes a flood need 300 networks to take all turns at the longest pause.
	SuspectTime = time.Minute
)

// handshakes decides when the handshakes of a server begin.
type handshakes struct {
	perNetwork, inAll Rate
	pause             func() time.Duration // after each handshake that begins

	all      Limiter
	resumeAt time.Time                          // the end of the last pause
	networks sparse[netip.Prefix, networkQueue] // those with a debt, with a turn that is not settled, or that are suspect
	rotation Turns[*networkQueue, *turn]        // the limit on unproven connections bounds them
	waiting  int                                // the length of rotation
	wakeAt   time.Time                          // when time alone may let one of them begin
}

// networkQueue is what handshakes knows of one network.
type networkQueue struct {
	limiter Limiter
	running int // turns that were granted and are not settled

	unprovenAt time.Time // when its last handshake began; zero once one has proven a current key
}

// turn is one connection's claim to a handshake.
type turn struct {
	queue   *networkQueue
	decided func() // is called when it stops waiting
	granted bool
	inDebt  bool // when it was granted, its network had wasted half of its burst
}

func newHandshakes(gaps time.Duration, pause func() time.Duration) *handshakes {
	return &handshakes{perNetwork: Rate{gaps * NetworkGap, HandshakeBurst}, inAll: Rate{gaps * TotalGap, HandshakeBurst}, pause: pause}
}

// open reports whether a handshake of some network may begin.
func (h *handshakes) open(now time.Time) bool { return h.all.Open(now) && !h.resumeAt.After(now) }

func (h *handshakes) queueOf(from netip.Prefix, now time.Time) *networkQueue {
	return h.networks.get(from, func(q *networkQueue) bool {
		return len(h.rotation.Of(q)) == 0 && q.running == 0 && !q.suspect(now) && !q.limiter.next.After(h.perNetwork.saved(now))
	})
}

func (q *networkQueue) suspect(now time.Time) bool { return now.Sub(q.unprovenAt) < SuspectTime }

// delay estimates how long a connection of a network would wait, if nothing were refunded.
func (h *handshakes) delay(from netip.Prefix, now time.Time) time.Duration {
	q := h.queueOf(from, now)
	behind := func(l Limiter, others int, r Rate) time.Duration {
		return max(l.next.Sub(now), 0) + time.Duration(others)*r.Gap
	}
	own := len(h.rotation.Of(q))
	paused := time.Duration((own+1)*h.rivals(q, now)) * h.pause() // each network may have as many
	return max(behind(q.limiter, own, h.perNetwork), behind(h.all, h.rotation.Owners(), h.inAll), paused)
}

// rivals counts the waiting networks with which one takes turns during pauses.
func (h *handshakes) rivals(q *networkQueue, now time.Time) (count int) {
	for other := range h.rotation.All() {
		if q.suspect(now) || !other.suspect(now) {
			count++
		}
	}
	return count
}

// hopeless applies rule 6 to a connection of a network.
func (h *handshakes) hopeless(from netip.Prefix, now time.Time) bool {
	return h.pause() > 0 && h.delay(from, now) > HandshakeWait
}

// join queues a turn. If that is granted, settle must follow.
func (h *handshakes) join(t *turn, from netip.Prefix, now time.Time) {
	t.queue = h.queueOf(from, now)
	h.rotation.Push(t.queue, t)
	h.waiting++
	h.dispatch(now)
}

// withdraw ends the wait of a turn, unless it is decided already.
func (h *handshakes) withdraw(t *turn, now time.Time) {
	if at := slices.Index(h.rotation.Of(t.queue), t); at >= 0 {
		h.decide(h.rotation.Remove(t.queue, at))
		h.dispatch(now)
	}
}

// settle ends a granted turn, whose cost is either kept or refunded.
func (h *handshakes) settle(t *turn, refund bool, now time.Time) {
	q := t.queue
	q.running--
	if !refund {
		return
	}
	q.limiter.refund(h.perNetwork)
	h.all.refund(h.inAll)
	// The refund stays with this network. Otherwise a flood from other networks would use it up.
	if len(h.rotation.Of(q)) > 0 && q.limiter.Open(now) && h.open(now) {
		h.grant(h.rotation.Remove(q, 0), now)
	}
	h.dispatch(now)
}

// charge bills a network for a connection that has ended: refunded says that its turn is taken
// again, and wasted that it costs WastedTurns more. Only that network goes into debt.
func (h *handshakes) charge(from netip.Prefix, refunded, wasted bool, now time.Time) {
	q := h.queueOf(from, now)
	if refunded {
		q.limiter.Charge(now, h.perNetwork, 1, MaxHandshakeDebt)
		h.all.Charge(now, h.inAll, 1, h.inAll.Gap)
	}
	if wasted {
		q.limiter.Charge(now, h.perNetwork, WastedTurns, MaxHandshakeDebt)
	}
}

// dispatch grants the turns that the limiters allow, and notes when the next may be due.
func (h *handshakes) dispatch(now time.Time) {
	for h.open(now) {
		q := h.nextNetwork(now)
		if q == nil {
			break
		}
		h.grant(h.rotation.Serve(q, 0), now)
	}
	if !h.open(now) {
		h.wakeAt = later(h.resumeAt, h.all.next)
		return
	}
	h.wakeAt = time.Time{}
	for q := range h.rotation.All() {
		if h.wakeAt.IsZero() || q.limiter.next.Before(h.wakeAt) {
			h.wakeAt = q.limiter.next
		}
	}
}

// nextNetwork returns the network whose turn it is, or nil.
func (h *handshakes) nextNetwork(now time.Time) (firstSuspect *networkQueue) {
	pausing := h.pause() > 0
	for q := range h.rotation.All() {
		switch {
		case !q.limiter.Open(now):
		case !pausing || !q.suspect(now):
			return q
		case firstSuspect == nil:
			firstSuspect = q
		}
	}
	return firstSuspect
}

// grant lets a connection begin, whose turn has left the rotation.
func (h *handshakes) grant(t *turn, now time.Time) {
	q := t.queue
	debt := q.limiter.next.Add(-time.Duration(q.running) * h.perNetwork.Gap) // without the turns that may be refunded
	t.granted, t.inDebt = true, debt.After(now.Add(-HandshakeBurst/2*h.perNetwork.Gap))
	q.running++
	q.unprovenAt = now
	q.limiter.take(now, h.perNetwork)
	h.all.take(now, h.inAll)
	h.resumeAt = now.Add(h.pause())
	h.decide(t)
}

// decide wakes the connection of a turn that has left the rotation.
func (h *handshakes) decide(t *turn) {
	t.decided()
	h.waiting--
}

// allowances bound the refunds that one key can get, because a key may be in hostile hands. A key
// can fill the server from one network at once, and then has the rate of one more network. All its
// networks together get twice that, so one of them cannot use up what the others need.
type allowances struct {
	burst   int // the links that the server can hold
	keys    Limiters[Key]
	origins Limiters[origin]
}

// take uses up one refund, and reports false if none is left.
func (a *allowances) take(p origin, now time.Time) bool {
	perOrigin, perKey := Rate{NetworkGap, a.burst}, Rate{NetworkGap / 2, 2 * a.burst}
	own, shared := a.origins.Of(p, now, perOrigin), a.keys.Of(p.key, now, perKey)
	if !own.Open(now) || !shared.Open(now) {
		return false
	}
	own.take(now, perOrigin)
	shared.take(now, perKey)
	return true
}
