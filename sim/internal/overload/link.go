package overload

import (
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
)

// link keeps a host connected to one seat, as a dialer of package transport does.
type link struct {
	host   *host
	seat   int
	epoch  int // of the member that it wants
	redial admission.Redial

	current     *connection // nil between two attempts
	began       time.Duration
	connectedAt time.Duration // for TCP
	deadline    time.Duration // of the attempt's present step
	up          bool
	turnedAway  bool
}

func (l *link) dial() {
	c := &connection{link: l, claim: l.redial.Claim(timeAt(l.host.w.now))}
	if isReplica(l.host.key) {
		c.claim = admission.Protected
	} else if l.host.Attack.ignoresBackoff() {
		c.claim = admission.Returning
	}
	l.current, l.began = c, l.host.w.now
	l.expect(c)
	l.synchronize(c, time.Second)
}

// synchronize sends a SYN, and again after a pause if the listener's backlog is full.
func (l *link) synchronize(c *connection, pause time.Duration) {
	w := l.host.w
	w.after(w.Delay, func() {
		switch n := w.nodes[l.seat]; {
		case c.left():
		case n.dead:
			w.after(w.Delay, func() { l.ended(c, false) })
		case n.server.listen(c):
			l.connectedAt = w.now + w.Delay
			l.expect(c)
		default:
			w.after(pause, func() { l.synchronize(c, 2*pause) })
		}
	})
}

// expect gives the node time for its next step.
func (l *link) expect(c *connection) {
	w := l.host.w
	if c.left() {
		return
	}
	l.deadline = w.now + handshakeTimeout
	w.at(l.deadline, func() {
		if !l.up && l.deadline <= w.now {
			l.ended(c, l.turnedAway && c.node != nil)
		}
	})
}

func (l *link) greeted(c *connection) {
	if c.left() || l.host.Attack == Churn {
		l.leave(c)
		return
	}
	l.up, l.turnedAway = true, false
	l.host.connected(l.seat)
	if l.host.Attack == SlowChurn {
		l.host.w.after(admission.ShortLife, func() { l.leave(c) })
	}
}

// leave closes a connection that the node has admitted.
func (l *link) leave(c *connection) {
	l.host.w.after(l.host.w.Delay, func() { c.node.server.run(func() { c.close(false) }) })
	l.ended(c, false)
}

// ended plans the next attempt.
func (l *link) ended(c *connection, turnedAway bool) {
	w := l.host.w
	if c.left() {
		return
	}
	var held time.Duration
	if l.up {
		held = w.now - l.began
	}
	l.current, l.up, l.turnedAway = nil, false, turnedAway
	pause := l.redial.Next(timeAt(w.now), held, turnedAway)
	if l.host.Attack.ignoresBackoff() {
		pause = tick
	}
	if turnedAway {
		w.backingOff[l.seat]++
	}
	w.after(pause, func() {
		if turnedAway {
			w.backingOff[l.seat]--
		}
		if l.host.links[l.seat] == l {
			l.dial()
		}
	})
}

// send loses a frame unless the link is up.
func (l *link) send(f frame) {
	if l.up {
		f.from = l.current
		l.host.w.after(l.host.w.Delay, func() { f.from.arrive(f) })
	}
}
