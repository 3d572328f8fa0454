package overload

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
	"github.com/tagma-db/tagma/wire"
)

const (
	replicaKey = 0xff // the first byte of a replica's key; a client's is its fleet
	// inboxBytes and socketFrames are what a node queues of one key, and a host for one connection.
	inboxBytes   = 8 << 20
	socketFrames = 1 << 16
)

var put = make([]byte, 160)

// host is a process with one client. Like package client, it has a session for each keyspace.
type host struct {
	Fleet
	w           *world
	id          int
	key         auth.PublicKey
	connections [groupSize]connection
	sessions    []*session // by keyspace; nil until it is used
	active      []*session // those that want the clock
	timing      pbft.Timing
	calls       int // under way
	begun       uint64
	last        *wire.Frame // the request that a flood repeats
}

type session struct {
	*pbft.Client
	active bool
}

// connection carries a host's frames to one node.
type connection struct {
	host      *host
	node      *node
	socket    flow.FIFO[*wire.Frame] // arrived, and not yet read
	line      *admission.Line[frame]
	admission admission.Connection
	wasteful  bool // it has had that rank
}

func newHost(w *world, fleet, id int) *host {
	h := &host{Fleet: w.Fleets[fleet], w: w, id: len(w.hosts), key: auth.PublicKey{0: byte(fleet)}}
	binary.BigEndian.PutUint32(h.key[1:], uint32(id%h.Keys))
	h.sessions = make([]*session, h.Keyspaces)
	for i, n := range w.nodes {
		h.connections[i] = connection{host: h, node: n, line: n.queue.Open(h.key)}
		n.connections[h.key]++
	}
	w.at(time.Duration(id)*tick/time.Duration(h.Hosts), h.tick)
	return h
}

func (h *host) ticks() pbft.Ticks { return 1 + pbft.Ticks(h.w.now/tick) }

// tick gives the sessions the time, and lets the callers that have returned call again.
func (h *host) tick() {
	for h.calls < h.Callers && h.w.now < h.w.Duration {
		h.call()
	}
	h.active = slices.DeleteFunc(h.active, func(s *session) bool {
		var out pbft.ClientEffects
		s.Clock(h.ticks(), &out)
		s.Flush(&out)
		h.apply(&out)
		s.active = out.Wake
		return !s.active
	})
	for i := 0; i < h.Flood && h.last != nil; i++ {
		h.send(pbft.Send{To: pbft.ToAll, Frame: h.last})
	}
	h.w.at(h.w.now+tick, h.tick)
}

func (h *host) call() {
	keyspace := int(h.begun % uint64(h.Keyspaces))
	s := h.sessions[keyspace]
	if s == nil {
		var id pbft.SessionID
		binary.BigEndian.PutUint32(id[8:], uint32(h.id))
		binary.BigEndian.PutUint32(id[12:], uint32(keyspace))
		s = &session{Client: pbft.NewClient(h.w.cfg, pbft.ClientDefaults(), idealsig.Signer{Key: h.key}, fmt.Append(nil, "k", keyspace), id)}
		s.ShareTiming(&h.timing)
		h.sessions[keyspace] = s
	}
	if !s.active {
		s.Clock(h.ticks(), &pbft.ClientEffects{})
		s.active, h.active = true, append(h.active, s)
	}
	h.calls, h.begun = h.calls+1, h.begun+1
	s.Submit(h.begun, put, h.ticks()+pbft.Ticks(h.Timeout/tick))
}

func (h *host) receive(from int, p *pbft.Reply) {
	var out pbft.ClientEffects
	h.sessions[binary.BigEndian.Uint32(p.Session[12:])].Receive(from, p, &out)
	h.apply(&out)
}

func (h *host) apply(out *pbft.ClientEffects) {
	for _, s := range out.Sends {
		h.last = s.Frame
		h.send(s)
	}
	for _, d := range out.Done {
		h.calls--
		switch {
		case h.Flood > 0:
		case d.Outcome == pbft.OutcomeDone:
			h.w.result.Done++
		default:
			h.w.result.Failed++
		}
	}
}

func (h *host) send(s pbft.Send) {
	h.w.at(h.w.now+h.w.Delay, func() {
		for id := range h.connections {
			c := &h.connections[id]
			if addressed := s.To == pbft.ToAll || s.To == id; addressed && c.socket.Len() < socketFrames {
				c.socket.Push(s.Frame)
				c.read()
			}
		}
	})
}

// read moves frames from the socket into the node's queue, as far as that has room.
func (c *connection) read() {
	for c.socket.Len() > 0 && !c.line.Full() && (c.line.Len() == 0 || c.line.KeyBytes() < inboxBytes) {
		c.node.queue.Push(c.line, frame{from: c, request: c.socket.Pop()})
		if c.host.Flood == 0 {
			c.node.waiting++
		}
		c.node.wake(0)
	}
}

func (h *host) report(r *Result) {
	for i := range h.connections {
		c := &h.connections[i]
		if h.Flood == 0 && c.wasteful {
			r.Wasteful++
		} else if h.Flood > 0 && c.line.Rank() == admission.Wasteful {
			r.Flooders++
		}
	}
}
