package multihost

import (
	"github.com/tagma-db/tagma/pbft"
)

const (
	stepsPerTimeout = 8 // a write waits for about six rounds and syncs on different nodes
	maxLoadTimeout  = second
	loadMemory      = 10 * second
)

// load is a lower bound on view timeouts that follows from the node's own slowness. The
// primary does the same work, so a node whose steps are long must not expect it to be quick.
type load struct{ timeout, until pbft.Ticks }

// observe reports whether a step of this length has raised the bound.
func (l *load) observe(now, took pbft.Ticks) (raised bool) {
	timeout := min(stepsPerTimeout*took, maxLoadTimeout)
	if timeout < l.timeout || timeout <= maxLoadTimeout/4 {
		return false
	}
	raised, l.timeout, l.until = timeout > l.timeout, timeout, now+loadMemory
	return raised
}

// bound returns the bound, which expires unless long steps keep coming.
func (l *load) bound(c *clock) pbft.Ticks {
	if l.timeout != 0 && c.reached(l.until) {
		*l = load{}
	}
	return l.timeout
}

// Took reports how long a round or a sync of this node has taken.
func (n *Node) Took(ticks pbft.Ticks) {
	if n.load.observe(n.clock.now, ticks) {
		n.clock.soon()
	}
}
