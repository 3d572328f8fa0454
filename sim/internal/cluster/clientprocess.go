package cluster

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
)

// clientProcess is what the sessions of one real client share (client/internal/conn): a key, a route table, two
// clocks, and for each group its timing and recency. It has two sessions in each keyspace, one for each teller.
// The methods that a client calls accept a nil process.
type clientProcess struct {
	w              *world
	writer, reader *teller

	table     *route.Table // nil before the first session
	timings   map[*message.Config]*session.Timing
	recencies map[uint64]*session.Recency // by group
	discards  uint64                      // commits that lacked the reply to a part
	distances []millis                    // by node ID: what its frames take beyond the network's delay

	resumesAt millis   // when its last pause ends
	backlog   []func() // of that pause, in order
	stood     millis   // for which its monotonic clock has stood still
	setBack   millis   // by which its wall clock is behind
	deafTo    *client  // the session whose replies are lost; may be nil

	answered          map[uint64]quorum.Set // the nodes, by the nonce of each question; the run bounds it
	justGotWeakQuorum bool                  // the last answer was the (f+1)-th to its question
}

func (b *bank) newProcess(distances []millis) *clientProcess {
	p := &clientProcess{w: b.w, writer: b.newTeller(), reader: b.newTeller(), distances: distances,
		timings: map[*message.Config]*session.Timing{}, recencies: map[uint64]*session.Recency{}, answered: map[uint64]quorum.Set{}}
	p.reader.signer = p.writer.signer
	p.reader.process, p.writer.process = p, p
	return p
}

// adopt takes a new session.
func (p *clientProcess) adopt(c *client) {
	if p == nil {
		return
	}
	if p.table == nil {
		p.table = c.table
	}
	c.process, c.table = p, p.table
	c.path = p.table.Path(c.space.name)
	p.w.net.endpoints[c.key] = p
	c.follow()
}

// share gives a session what it has in common with the others of its group.
func (p *clientProcess) share(core *session.Client) {
	if p == nil {
		return
	}
	cfg := core.Config()
	if p.timings[cfg] == nil {
		p.timings[cfg] = new(session.Timing)
	}
	if p.recencies[cfg.Group] == nil {
		p.recencies[cfg.Group] = new(session.Recency)
	}
	core.ShareTiming(p.timings[cfg])
	core.ShareRecency(p.recencies[cfg.Group])
	for seat, key := range cfg.Members {
		core.SetRoundTrip(seat, duration(2*p.w.net.delay+p.distances[p.w.net.node(key).id]))
	}
}

func duration(m millis) time.Duration { return time.Duration(m) * time.Millisecond }

// lostTime is how far the monotonic clock is behind.
func (p *clientProcess) lostTime() millis {
	if p == nil {
		return 0
	}
	return p.stood
}

// staleness describes a read that begins now.
func (p *clientProcess) staleness(maxAge millis) session.Staleness {
	s := session.Staleness{MaxAge: session.AnyAge, Era: p.table.Generation() + p.discards}
	s.Began = session.Instant{Monotonic: duration(p.w.now - p.stood), Wall: duration(startWall + p.w.now - p.setBack)}
	if maxAge != anyAge {
		s.MaxAge = duration(maxAge)
	}
	return s
}

// pauseKind is what the clocks of a process do while it is paused.
type pauseKind string

const (
	stoppedProcess pauseKind = "paused clients"                            // both go on
	suspendedHost  pauseKind = "clients whose monotonic clock stood still" // as in a laptop
	resetClock     pauseKind = "clients whose wall clock was set back"     // by the length of the pause
)

var pauseKinds = []pauseKind{stoppedProcess, suspendedHost, resetClock}

// pause stops the process. Frames and calls wait for its end.
func (p *clientProcess) pause(length millis, kind pauseKind) {
	w, key := p.w, p.writer.signer.Public()
	w.logf("client %x pauses for %d ms: %s", key[:2], length, kind)
	w.Coverage[string(kind)]++
	p.resumesAt = w.now + length
	w.after(length, func() {
		p.resumesAt = 0
		switch kind {
		case suspendedHost:
			p.stood += length
		case resetClock:
			p.setBack += length
		}
		for _, do := range p.backlog {
			do()
		}
		p.backlog = nil
	})
}

func (p *clientProcess) isPaused() bool { return p != nil && p.resumesAt != 0 }

// whenAwake runs something now, or at the end of the pause.
func (p *clientProcess) whenAwake(do func()) {
	if p.isPaused() {
		p.backlog = append(p.backlog, do)
		return
	}
	do()
}

func (p *clientProcess) receive(from auth.PublicKey, f *wire.Frame) bool {
	n := p.w.net.node(from)
	if c := p.deafTo; c != nil && message.Kind(f.Kind) == message.KindReply && bytes.HasPrefix(f.Body, c.session[:]) {
		return true
	}
	p.w.after(p.distances[n.id], func() { p.whenAwake(func() { p.deliver(n, f) }) })
	return true
}

func (p *clientProcess) deliver(from *node, f *wire.Frame) {
	if g := p.table.Group(f.Group); g != nil && message.Kind(f.Kind) == message.KindReadAnswer && len(f.Body) > 8 {
		nonce := binary.BigEndian.Uint64(f.Body)
		nodes := p.answered[nonce]
		nodes.Add(from.id)
		p.answered[nonce] = nodes
		p.justGotWeakQuorum = nodes.Len() == g.Config.Size().Weak()
	}
	p.writer.receive(from.key, f)
	p.reader.receive(from.key, f)
	p.justGotWeakQuorum = false
}

// countFirstRounds is told of what a session sends in one step.
func (p *clientProcess) countFirstRounds(cfg *message.Config, sends []message.Send) {
	if p == nil {
		return
	}
	for _, s := range sends {
		if message.Kind(s.Frame.Kind) != message.KindRead {
			continue
		}
		nonce := binary.BigEndian.Uint64(s.Frame.Body)
		if _, asked := p.answered[nonce]; asked {
			continue
		}
		p.answered[nonce] = 0
		copies := slices.DeleteFunc(slices.Clone(sends), func(other message.Send) bool { return other.Frame != s.Frame })
		if len(copies) == cfg.Size().Quorum() {
			p.w.Coverage["first rounds of a quorum"]++
		}
	}
}
