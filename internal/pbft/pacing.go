package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// maxRepeats bounds the frames that are remembered for one peer. Beyond it all are forgotten.
	maxRepeats = 1024
	// roundTripMemory is for how many times its own length a round trip is taken to hold.
	roundTripMemory = 8
)

// pacer keeps a replica from sending again what is probably still on its way. A live connection
// delivers what it has accepted, so on a congested link each copy only delays everything behind
// it, which causes more status requests and more copies. Nothing is held back for longer than
// Params.StatusMax, and a peer's behaviour lengthens only the pauses towards that peer.
type pacer struct {
	p       *message.Params
	n       quorum.Size
	self    int
	enabled bool   // else nothing is held back, as protocols 1 and 2 have it
	paths   []path // by replica

	distance message.Ticks // see Replica.SetRoundTrip
}

// path is what has lately been sent to one peer, and how quickly it answers.
type path struct {
	asking    bool          // a status request is unanswered
	askedAt   message.Ticks // the oldest such
	ask       pause         // until the next
	roundTrip message.Ticks // of the last one that was answered, queues included
	validTo   message.Ticks // when roundTrip is forgotten
	counter   uint64
	brokenAt  message.Ticks // when frames to the peer may last have been lost
	repeats   map[wire.Digest]pause
}

// pause is the wait before something is sent again.
type pause struct{ until, length message.Ticks }

func newPacer(p *message.Params, n quorum.Size, self int) pacer {
	return pacer{p: p, n: n, self: self, paths: make([]path, n)}
}

// next returns the pause that follows one that has ended: twice as long, unless that was long ago.
func (c *pacer) next(last pause, now, least message.Ticks) pause {
	if now < last.until+c.p.StatusMax {
		least = max(least, 2*last.length)
	}
	least = min(least, c.p.StatusMax)
	return pause{now + least, least}
}

// SetRoundTrip says how long a round trip within the group takes without queues. The replica then neither
// asks for what may still be on its way, nor repeats it. Faulty members must be unable to raise the
// value above a correct member's round trip, and the view timeout must be at least four times as long.
func (r *Replica) SetRoundTrip(took message.Ticks) { r.pacer.distance = took }

// votingTime returns for how long the votes of one agreement may be on their way. A slot takes three one-way
// delays from its proposal, and the fourth is the margin for disks and jitter.
func (c *pacer) votingTime() message.Ticks { return 2 * c.distance }

// roundTrip returns how long a peer has lately taken to answer, and at least the group's round trip.
func (c *pacer) roundTrip(now message.Ticks, peer int) message.Ticks {
	if x := &c.paths[peer]; c.enabled && now < x.validTo {
		return max(x.roundTrip, c.distance)
	}
	return c.distance
}

// usualRoundTrip returns a round trip that f+1 peers, so at least one correct one, have reached.
func (c *pacer) usualRoundTrip(now message.Ticks) message.Ticks {
	return vouched(c.n, c.self, func(id int) message.Ticks { return c.roundTrip(now, id) })
}

// awaitsAnswer reports whether it is too early for another status request.
func (c *pacer) awaitsAnswer(now message.Ticks, peer int) bool { return now < c.paths[peer].ask.until }

// asked notes a status request to a peer, or to all.
func (c *pacer) asked(now message.Ticks, to int) {
	for id := range c.paths {
		if x := &c.paths[id]; c.enabled && id != c.self && (to == message.ToAll || to == id) && !c.awaitsAnswer(now, id) {
			if !x.asking {
				x.asking, x.askedAt = true, now
			}
			x.ask = c.next(x.ask, now, 2*max(c.p.StatusMin, c.roundTrip(now, id)))
		}
	}
}

// observe learns from a peer's status that it has answered, or has restarted.
func (c *pacer) observe(now message.Ticks, from int, s *message.Status) {
	switch x := &c.paths[from]; {
	case s.Ask && s.Counter != 0 && s.Counter != x.counter:
		*x = path{counter: s.Counter, brokenAt: now}
	case !s.Ask && x.asking:
		x.roundTrip = min(now-x.askedAt, c.p.StatusMax)
		x.asking, x.ask, x.validTo = false, pause{}, now+roundTripMemory*x.roundTrip
	}
}

// linkUp forgets what was sent to a peer, or to all, because it may be lost.
func (c *pacer) linkUp(now message.Ticks, peer int) {
	for id := range c.paths {
		if peer == message.ToAll || peer == id {
			c.paths[id] = path{brokenAt: now}
		}
	}
}

// unbrokenSince reports whether the link to a peer has accepted all that was sent from some tick on.
func (c *pacer) unbrokenSince(peer int, at message.Ticks) bool { return c.paths[peer].brokenAt < at }

// forget ends the pause before a frame may be sent to a peer again.
func (c *pacer) forget(peer int, d wire.Digest) { delete(c.paths[peer].repeats, d) }

// due reports whether a frame may be sent to a peer, and assumes that it then is. The first
// pause after that is half the view timeout or two round trips.
func (c *pacer) due(now message.Ticks, to int, f *wire.Frame, timeout message.Ticks) bool {
	if !c.enabled {
		return true
	}
	x := &c.paths[to]
	last := x.repeats[f.Digest()]
	if now < last.until {
		return false
	}
	if x.repeats == nil || len(x.repeats) == maxRepeats {
		x.repeats = map[wire.Digest]pause{}
	}
	x.repeats[f.Digest()] = c.next(last, now, max(timeout/2, 2*c.roundTrip(now, to)))
	return true
}

// due reports whether a frame is to be sent to a peer that may have been sent it before.
func (r *Replica) due(to int, f *wire.Frame) bool {
	return r.pacer.due(r.now, to, f, r.monitor.timeout)
}

// allDue returns those of the frames that are due.
func (r *Replica) allDue(to int, frames ...*wire.Frame) []*wire.Frame {
	return slices.DeleteFunc(slices.Clone(frames), func(f *wire.Frame) bool { return !r.due(to, f) })
}

// noteBroadcast starts the pause before a frame that goes to all may be repeated.
func (r *Replica) noteBroadcast(f *wire.Frame) {
	for id := range r.cfg.Members {
		r.due(id, f)
	}
}

// paced returns a function that sends a frame only to those of its receivers for which it is due.
func (r *Replica) paced(send func(to int, f *wire.Frame)) func(to int, f *wire.Frame) {
	if !r.pacer.enabled {
		return send
	}
	return func(to int, f *wire.Frame) {
		for id := range r.cfg.Members {
			if id != r.self && (to == message.ToAll || to == id) && r.due(id, f) {
				send(id, f)
			}
		}
	}
}

// askAgain asks for the status of the peers whose last answer is not still on its way.
func (r *Replica) askAgain() {
	if !r.pacer.enabled || r.catchUp.joining {
		r.ask(message.ToAll)
		return
	}
	for id := range r.cfg.Members {
		if id != r.self && !r.pacer.awaitsAnswer(r.now, id) {
			r.ask(id)
		}
	}
}
