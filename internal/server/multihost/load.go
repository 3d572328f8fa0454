package multihost

import (
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	stepsPerTimeout = 8 // a write waits for about six rounds and syncs on different nodes
	// maxLoadTimeout is low because clients choose the work, and must not buy a faulty primary time.
	maxLoadTimeout = second
	loadMemory     = 10 * second

	// The default view timeout gives a node that gets the CPU at once this many ticks.
	waitsPerTimeout = 50
	maxWaitTimeout  = 8 * second
	waitSamples     = 16 // over which waits for the CPU are averaged

	minPause = second // a wait this long means that the process was stopped
)

// load is a lower bound on view timeouts that follows from the node's own slowness. The
// primary does the same work, and often shares the cause, so a node whose steps are long or
// that waits for the CPU must not expect it to be quick.
type load struct {
	steps, waits peak
	waitSum      message.Ticks // a moving average, times waitSamples
	waitedAt     message.Ticks // of its last sample
	resumedAt    message.Ticks // when the process last ran again after a pause
}

// observe reports whether a step of this length has raised the bound.
func (l *load) observe(now, took message.Ticks) (raised bool) {
	if l.resumedAt != 0 && took >= minPause && now < l.resumedAt+took {
		return false // it took so long because of the pause
	}
	return l.steps.raise(now, min(stepsPerTimeout*took, maxLoadTimeout))
}

// waited reports whether a wait for the CPU has raised the bound.
//
// A single pause, as of a virtual machine that migrates, says nothing about the time after it. So
// the first long wait asks for no more than the default timeout, and each further one can double that.
func (l *load) waited(now, wait message.Ticks) (raised bool) {
	if now > l.waitedAt+loadMemory { // an idle node takes no samples
		l.waitSum = 0
	}
	l.waitedAt = now
	if wait >= minPause {
		l.steps, l.resumedAt = peak{}, now
	}
	l.waitSum += min(wait, waitSamples+l.waitSum, second) - (l.waitSum+waitSamples-1)/waitSamples
	return l.waits.raise(now, min(waitsPerTimeout*l.waitSum/waitSamples, maxWaitTimeout))
}

// bound returns the bound, which expires unless long steps or waits keep coming.
func (l *load) bound(c *clock) message.Ticks { return max(l.steps.value(c), l.waits.value(c)) }

// cpuDelay returns the part of the bound that is due to waits for the CPU.
func (l *load) cpuDelay(c *clock) message.Ticks { return l.waits.value(c) }

// peak is the longest timeout that was asked for within loadMemory.
type peak struct {
	current grant
	// next takes over when current ends, so that the bound does not drop to nothing under
	// steady load. It is the longest from the second half of current's time.
	next grant
}

type grant struct{ timeout, until message.Ticks }

func (p *peak) raise(now, timeout message.Ticks) (raised bool) {
	switch fresh := (grant{timeout, now + loadMemory}); {
	case timeout <= maxLoadTimeout/4:
	case timeout >= p.current.timeout:
		raised, *p = timeout > p.current.timeout, peak{current: fresh}
	case timeout >= p.next.timeout && fresh.until >= p.current.until+loadMemory/2:
		p.next = fresh
	}
	return raised
}

func (p *peak) value(c *clock) message.Ticks {
	for p.current.timeout != 0 && c.reached(p.current.until) {
		*p = peak{current: p.next}
	}
	return p.current.timeout
}

// Took reports how long a round or a sync of this node has taken.
func (n *Node) Took(ticks message.Ticks) {
	if n.load.observe(n.clock.now, ticks) {
		n.clock.soon()
	}
}

// Waited reports by how much a timer of one tick was late although the node was free to run.
func (n *Node) Waited(ticks message.Ticks) {
	if n.load.waited(n.clock.now, ticks) {
		n.clock.soon()
	}
}

// CPUDelay returns how long a write may take only because this node waits for the CPU. It is
// 0 on a machine that keeps up.
func (n *Node) CPUDelay() message.Ticks { return n.load.cpuDelay(&n.clock) }

// SetBusy says, in each round, whether CPU time limits the node, and whether many connections send it requests. Its primaries then fill their slots.
// Each waits only for its own group, so a stalled or distant group delays no other.
func (n *Node) SetBusy(busy, manyCallers bool) {
	for r := range n.Replicas {
		r.Host.Plane().SetBusy(busy)
		r.Host.Plane().SetManyCallers(manyCallers)
	}
}
