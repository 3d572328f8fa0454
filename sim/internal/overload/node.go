package overload

import (
	"cmp"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// frameKind is what a frame asks of a node.
type frameKind uint8

const (
	request frameKind = iota
	forged            // a request with a false signature
	read
	scan
	junk        // a vote with a false signature
	fetch       // of a faulty replica, which a node cannot tell from a needed one
	peerMessage // of a correct replica
)

type frame struct {
	kind    frameKind
	from    *connection // nil for a message
	content *wire.Frame // only that of a request means something
	handle  func()      // of a message
}

// node is one process, from its start until it is killed. It drives a real scheduler, in front of a model of a replica.
type node struct {
	cpu
	replica
	server    server
	queue     *admission.Queue[frame]
	scheduler *admission.Scheduler[frame]
	peers     *admission.Line[frame]
	delay     admission.Delay[*connection]
	measured  admission.Measurement
	quietAt   time.Time

	roundAt time.Duration // of the next round; 0: none is planned
}

func newNode(w *world, id int) *node {
	n := &node{cpu: cpu{w: w, clock: w.now}}
	n.replica = newReplica(n, id)
	n.server.start(n)
	n.queue = admission.NewQueue(func(f frame) int {
		if f.content == nil {
			return 1
		}
		return len(f.content.Raw())
	})
	n.queue.Prefer(isReplica)
	n.peers, n.scheduler = n.queue.Open(admission.Key{replicaKey}), admission.NewScheduler(n, n)
	n.probe(n.delay.Waiting)
	return n
}

func isReplica(key admission.Key) bool { return key[0] == replicaKey }

func (n *node) kill() {
	n.dead = true
	n.server.reset()
}

// wake plans a round after a pause.
func (n *node) wake(after time.Duration) {
	at := max(n.w.now+after, 1)
	if n.roundAt != 0 && n.roundAt <= at {
		return
	}
	n.roundAt = at
	n.w.at(at, func() {
		if n.roundAt == at {
			n.roundAt = 1 // until it has run, no other is needed
			n.run(n.round)
		}
	})
}

func (n *node) round() {
	began := n.scheduler.BeginRound()
	load := admission.Load{Busy: n.saturation.Busy(began), Starting: n.scheduler.Starting(),
		Links: n.server.acceptor.Occupancy().Links, Connections: n.Connections}
	if m, due := n.delay.Measure(began, load); due {
		n.measured = m
	}
	n.scheduler.Serve()
	held := n.propose()
	n.quietAt = n.scheduler.EndRound()
	n.saturation.Worked(n.Now().Sub(began))
	n.roundAt = 0
	after, deferred := n.scheduler.Deferred()
	switch spent := n.clock - n.w.now; {
	case n.scheduler.Ready() || n.scheduler.Due():
		n.wake(spent)
	case held > 0 || deferred:
		n.wake(spent + max(min(after, cmp.Or(held, after)), time.Millisecond))
	}
}

// post has the node handle a message of a replica, once that has arrived.
func (n *node) post(at time.Duration, handle func()) {
	n.w.at(at, func() {
		n.queue.Push(n.peers, frame{kind: peerMessage, handle: func() {
			n.w.result.SlowestVote = max(n.w.result.SlowestVote, n.clock-at)
			handle()
		}})
		n.wake(0)
	})
}

// These methods implement admission.Inbox.

func (n *node) Waiting(rank admission.Rank) bool  { return n.queue.Waiting(rank) }
func (n *node) Hold(key admission.Key, held bool) { n.queue.Hold(key, held) }

func (n *node) Take(rank admission.Rank, into []frame, most int) []frame {
	for range most {
		f, ok := n.queue.Pop(rank)
		if !ok {
			break
		}
		into = append(into, f)
		if f.from != nil {
			f.from.read()
		}
	}
	return into
}

func (n *node) Judge(f frame, useful bool) {
	c := f.from
	if c == nil {
		return
	}
	c.line.Judge(useful)
	if c.line.Rank() == admission.Wasteful && !c.wasteful {
		c.wasteful = true
		c.host.result.Wasteful++
	}
}

// These methods implement admission.Driver.

func (n *node) DeliverForwarded(admission.Call)   {}
func (n *node) Misses(c admission.Call) bool      { return n.missing[c.ID] }
func (n *node) Renews(c admission.Call) bool      { return isRenewal(c.ID) }
func (n *node) Parked(frame, admission.Call)      {}
func (n *node) Connections(key admission.Key) int { return n.server.acceptor.LinksOf(key) }

func (n *node) Describe(f frame) admission.Call {
	if f.kind == peerMessage {
		return admission.Call{}
	}
	n.spend(frameTime)
	c := admission.Call{Frame: f.content, Client: f.from.host.key}
	switch f.kind {
	case request, forged:
		c.Kind, c.Connection, c.Operations = admission.Request, &f.from.admission, message.OperationsOf(f.content)
		c.ID.Thread, c.ID.Number, c.Identified = message.RequestOf(f.content)
	case read, scan:
		c.Kind, c.Connection = admission.Read, &f.from.admission
	case junk, fetch, peerMessage:
	}
	return c
}

func (n *node) Deliver(f frame, c admission.Call) bool {
	switch f.kind {
	case peerMessage:
		n.spend(voteTime)
		f.handle()
		return true
	case request:
		n.delay.Asked(f.from, c.Client, n.Now())
		return n.scheduler.FromClient(c, func() bool { return n.admit(c) })
	case read, scan:
		return n.scheduler.FromClient(c, func() bool { return n.answer(c, f.kind == scan) })
	case fetch:
		n.spend(readTime + replyTime)
		return true
	case forged:
		return n.scheduler.FromClient(c, n.reject)
	default:
		return n.reject()
	}
}

func (n *node) reject() (useful bool) {
	n.spend(signatureTime)
	return false
}
