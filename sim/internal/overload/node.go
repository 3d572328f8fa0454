package overload

import (
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// The CPU time of a node's work. Together they give about 4,000 requests a second if each has one write.
const (
	frameTime     = 20 * time.Microsecond  // to read, hash and decode a request, and to look up its session
	signatureTime = 60 * time.Microsecond  // to verify a new one
	voteTime      = 150 * time.Microsecond // for a peer's proposal or vote
	requestTime   = 150 * time.Microsecond // to execute a request, apart from its operations
	operationTime = 20 * time.Microsecond
	replyTime     = 10 * time.Microsecond
)

const syncTime = 2 * time.Millisecond

// frame is a request of a host, or a message of a replica.
type frame struct {
	from    *connection
	request *wire.Frame
	message func() // nil for a request
}

// node is the driver of a real scheduler, in front of a model of a replica.
type node struct {
	replica
	w           *world
	queue       *admission.Queue[frame]
	scheduler   *admission.Scheduler[frame]
	peers       *admission.Line[frame]
	connections map[admission.Key]int
	waiting     int // frames of correct hosts in the queue

	clock   time.Duration // runs ahead of the world's during a round
	roundAt time.Duration // of the next round; 0: none is planned
}

func newNode(w *world, id int) *node {
	n := &node{w: w, connections: map[admission.Key]int{}}
	n.replica = replica{node: n, id: id, pool: map[admission.RequestID]admission.Call{}, executed: map[admission.RequestID]*pbft.Reply{}, missing: map[admission.RequestID]bool{}, pending: map[admission.Key]int{}}
	n.queue = admission.NewQueue(func(f frame) int {
		if f.request == nil {
			return 1
		}
		return len(f.request.Raw())
	})
	n.queue.Prefer(func(key admission.Key) bool { return key[0] == replicaKey })
	n.peers, n.scheduler = n.queue.Open(admission.Key{replicaKey}), admission.NewScheduler(n, n)
	return n
}

// spend takes CPU time.
func (n *node) spend(d time.Duration) { n.clock += d * time.Duration(n.w.Slowdown) }

// wake plans a round after a pause, or for when the CPU is free.
func (n *node) wake(after time.Duration) {
	at := max(n.w.now+after, n.clock, 1)
	if n.roundAt != 0 && n.roundAt <= at {
		return
	}
	n.roundAt = at
	n.w.at(at, func() {
		if n.roundAt == at {
			n.round()
		}
	})
}

func (n *node) round() {
	n.clock = n.w.now
	n.scheduler.BeginRound()
	n.scheduler.Serve()
	n.propose()
	n.roundAt = 0
	if n.scheduler.Ready() || n.scheduler.Due() {
		n.wake(0)
	} else if after, ok := n.scheduler.Deferred(); ok {
		n.wake(max(after, time.Millisecond))
	}
}

// post has the node handle a message of a replica, once that has arrived.
func (n *node) post(at time.Duration, message func()) {
	n.w.at(at, func() {
		n.queue.Push(n.peers, frame{message: message})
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
		if into = append(into, f); f.from != nil {
			if f.from.host.Flood == 0 {
				n.waiting--
			}
			f.from.read()
		}
	}
	return into
}

func (n *node) Judge(f frame, useful bool) {
	if c := f.from; c != nil {
		c.line.Judge(useful)
		c.wasteful = c.wasteful || c.line.Rank() == admission.Wasteful
	}
}

// These methods implement admission.Driver.

func (n *node) Now() time.Time                    { return time.Unix(1<<30, 0).Add(n.clock) }
func (n *node) DeliverForwarded(admission.Call)   {}
func (n *node) Misses(c admission.Call) bool      { return n.missing[c.ID] }
func (n *node) Renews(admission.Call) bool        { return false }
func (n *node) Parked(frame, admission.Call)      {}
func (n *node) Connections(key admission.Key) int { return n.connections[key] }

func (n *node) Describe(f frame) admission.Call {
	if f.request == nil {
		return admission.Call{}
	}
	n.spend(frameTime)
	c := admission.Call{Frame: f.request, Client: f.from.host.key, Kind: admission.Request, Connection: &f.from.admission, Operations: pbft.OperationsOf(f.request)}
	c.ID.Thread, c.ID.Number, c.Identified = pbft.RequestOf(f.request)
	return c
}

func (n *node) Deliver(f frame, c admission.Call) bool {
	if f.request == nil {
		n.spend(voteTime)
		f.message()
		return true
	}
	return n.scheduler.FromClient(c, func() bool { return n.admit(c) })
}
