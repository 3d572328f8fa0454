package overload

import (
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/flow"
)

// The CPU time of a node's work, from profiles of the fleet benchmark on a core of 2.4 GHz with SHA instructions.
// There a handshake takes 0.5 ms, and a host's put 180 µs.
const (
	acceptTime = 30 * time.Microsecond  // to accept a connection, or to close it
	helloTime  = 30 * time.Microsecond  // to read and parse its hello
	offerTime  = 330 * time.Microsecond // for the key exchange and the node's signature
	proofTime  = 110 * time.Microsecond // to check the dialer's, and to greet it

	frameTime     = 20 * time.Microsecond  // to read, hash and decode a frame, and to look up its session
	signatureTime = 45 * time.Microsecond  // to verify a new request
	voteTime      = 150 * time.Microsecond // for a peer's proposal or vote
	requestTime   = 75 * time.Microsecond  // to execute a request, apart from its operations
	operationTime = 20 * time.Microsecond
	byteTime      = 10 * time.Nanosecond // to hash, log and store a byte of it
	replyTime     = 20 * time.Microsecond
	readTime      = 40 * time.Microsecond // for a short read, or to open a subscription
	scanTime      = 5 * time.Millisecond
)

// cpu runs the goroutines of one node, in the order in which they become ready.
type cpu struct {
	w       *world
	ready   flow.FIFO[func()]
	running bool
	dead    bool
	clock   time.Duration // when the present task has ended; it runs ahead of the world's

	workedUntil time.Duration // when it last spent any time
	saturation  admission.Saturation
	runQueue    admission.RunQueue
}

// run has a task wait for the CPU. It calls spend for the time that it takes.
func (c *cpu) run(task func()) {
	c.ready.Push(task)
	if !c.running {
		c.running = true
		c.w.after(0, c.next)
	}
}

func (c *cpu) next() {
	c.running = c.ready.Len() > 0 && !c.dead
	if c.running {
		c.clock = c.w.now
		c.ready.Pop()()
		c.w.at(c.clock, c.next)
	}
}

func (c *cpu) spend(d time.Duration) {
	c.clock += d * time.Duration(c.w.Slowdown)
	c.workedUntil = c.clock
}

// Now returns the time within the present task.
func (c *cpu) Now() time.Time { return timeAt(c.clock) }

// probe takes the samples that a node takes: a timer waits for the present task, and a goroutine for all that are ready.
func (c *cpu) probe(requestsWait func() bool) {
	due := c.w.now
	c.saturation.Waited(max(c.clock-due, 0))
	c.run(func() {
		c.runQueue.Note(c.clock-due, requestsWait())
		c.w.after(tick, func() { c.probe(requestsWait) })
	})
}
