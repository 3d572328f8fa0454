package node

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

// This file connects package admission to a node's frames, links and clock.

// scheduler decides which frames a round handles. The loop lock guards it.
type scheduler = admission.Scheduler[transport.Received]

// scheduled is a Node as its scheduler's admission.Driver.
type scheduled struct{ *Node }

func (scheduled) Now() time.Time { return time.Now() }

func (n scheduled) Describe(r transport.Received) admission.Call {
	f, err := decoded(r)
	if err != nil {
		return admission.Call{}
	}
	c := callOf(r.From.Key(), f)
	if c.Kind != admission.Other {
		c.Connection = &n.peers.callers.of(r.From).admission
	}
	return c
}

func (n scheduled) Deliver(r transport.Received, c admission.Call) bool { return n.deliver(r, c) }

func (n scheduled) DeliverForwarded(c admission.Call) { n.fromClient(c) }

func (n scheduled) Misses(c admission.Call) bool {
	for r := range n.core.Replicas {
		if r.Host.Plane().Misses(c.Frame.Digest()) {
			return true
		}
	}
	return false
}

func (n scheduled) Renews(c admission.Call) bool {
	for r := range n.core.Replicas {
		if r.Host.Plane().Renews(c.Frame) {
			return true
		}
	}
	return false
}

// Parked tells a client that its read waits for its share, so that the client does not order it.
func (n scheduled) Parked(from transport.Received, c admission.Call) {
	if r := n.replica(c.Frame.Group); message.Kind(c.Frame.Kind) == message.KindRead && r != nil && r.cfg != nil && r.seat >= 0 {
		thread := message.ThreadOf(c.Frame)
		notice := message.ReadAnswer{Nonce: binary.BigEndian.Uint64(thread[:])}
		notice.MarkHeld()
		n.peers.sends.Offer(from.From, notice.Frame(r.cfg, r.seat).Raw())
	}
}

func (n scheduled) Connections(key transport.Key) int { return n.peers.connections(key) }

// longFrame is the size in bytes above which hashing a frame costs far more than decoding it twice.
const longFrame = 4 << 10

// decoded returns a received frame, which its link may have decoded already.
func decoded(r transport.Received) (*wire.Frame, error) {
	if r.Decoded != nil {
		return r.Decoded, nil
	}
	if len(r.Frame) > longFrame {
		f, err := wire.DecodeUnhashed(r.Frame)
		if err != nil || f.Kind == control.Kind || message.Kind(f.Kind) == message.KindStateFetch || message.Kind(f.Kind) == message.KindStateBlob {
			return f, err // their digests are rarely needed
		}
	}
	return wire.Decode(r.Frame)
}

// callOf describes a frame of a client.
func callOf(client transport.Key, f *wire.Frame) admission.Call {
	c := admission.Call{Frame: f, Client: client}
	switch kind := message.Kind(f.Kind); {
	case kind == message.KindRequest:
		c.Kind, c.Operations = admission.Request, message.OperationsOf(f)
		c.ID.Thread, c.ID.Number, c.Identified = message.RequestOf(f)
	case kind == message.KindRead || control.ReadsState(f):
		c.Kind = admission.Read
	}
	return c
}

// fromClient passes a client's frame to a host, and reports whether it was useful.
func (n *Node) fromClient(c admission.Call) bool {
	return n.scheduler.FromClient(c, func() bool { return n.core.Receive(c.Client, c.Frame) })
}

// forwarded implements multihost.Options.Forwarded.
func (n *Node) forwarded(client auth.PublicKey, f *wire.Frame) {
	n.scheduler.Forwarded(callOf(client, f))
}

// countRequest implements pbft.Shares. The requests of nodes have no share.
func (n *Node) countRequest(q *message.Request, force bool) bool {
	return n.folder.Directory.NodeOf(q.Client) != nil || n.scheduler.Count(callOf(q.Client, q.Frame()), force)
}

// endCall tells the scheduler of a frame to a client, which may end one of its calls.
func (n *Node) endCall(client transport.Key, f *wire.Frame) {
	if thread, number, ok := message.RequestOf(f); ok {
		if latency, ordered := n.scheduler.Replied(client, admission.RequestID{Thread: thread, Number: number}); ordered {
			n.answered(f.Group, latency)
		}
	} else if message.Kind(f.Kind) == message.KindReadAnswer {
		n.scheduler.Answered(client)
	} else if f.Kind == control.Kind {
		n.scheduler.Refused(client)
	}
}

// clientDelay publishes an admission.Delay to the server's goroutines. The loop lock guards only that Delay.
type clientDelay struct {
	admission.Delay[*transport.Link]
	latest  atomic.Pointer[admission.Measurement] // nil: there is none
	links   atomic.Int64                          // accepted ones
	queue   runQueueProbe
	quietAt atomic.Int64 // the result of Scheduler.EndRound, since processStart; 0 during a round
}

func (d *clientDelay) measure(now time.Time, busy, starting bool, connections func(transport.Key) int) {
	if m, due := d.Measure(now, admission.Load{Busy: busy, Starting: starting, Links: int(d.links.Load()), Connections: connections}); due {
		d.latest.Store(new(m))
	}
}

// current implements transport.ServerOptions.Delay.
func (d *clientDelay) current() time.Duration {
	var m admission.Measurement
	if latest := d.latest.Load(); latest != nil {
		m = *latest
	}
	now, quietAt := time.Now(), time.Duration(d.quietAt.Load())
	return m.Current(now, int(d.links.Load()), quietAt != 0 && now.Sub(processStart) >= quietAt, d.queue.wait)
}

// processStart lets a time fit into an atomic integer without losing the monotonic clock.
var processStart = time.Now()

func (d *clientDelay) beginRound() { d.quietAt.Store(0) }

func (d *clientDelay) endRound(quietAt time.Time) {
	d.quietAt.Store(int64(quietAt.Sub(processStart)))
	d.queue.requestsWait.Store(d.Waiting())
}
