package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// silence is longer than any pause between repeated messages.
const silence = 6 * second

// finish heals all faults, and requires that all work completes and the cluster falls silent.
func (w *world) finish() {
	w.faults.active, w.net.drop = false, nil
	w.after(clockBound, w.requireAgreedClocks)
	w.hostile.stop()
	w.release()
	for _, c := range w.clients {
		c.load++
	}
	w.settle()
	for _, c := range w.clients[1:] {
		c.probe()
	}
	w.await("all operations and watches", func() bool {
		return !slices.ContainsFunc(w.clients, func(c *client) bool { return !c.idle() || c.watching && c.seen < c.space.revision() })
	})
	for len(w.clients) > 0 {
		w.clients[0].close()
	}
	w.await("accepted writes to execute", w.truth.acceptedAreExecuted)
	w.await("leases to expire", func() bool {
		return !slices.ContainsFunc(w.truth.spaces, func(k *keyspace) bool { return k.due() != 0 && !k.awaitsOnlyLogins() })
	})
	caughtUp := w.caughtUp()
	w.await("correct nodes to catch up", func() bool { return w.truth.settled && caughtUp() })
	for _, n := range w.running() {
		w.memory.check(n)
	}
	w.hostile.checkRivals()
	w.truth.shards.checkAtRest()
	for _, k := range w.truth.spaces {
		k.checkAtRest()
	}
	if slices.ContainsFunc(w.nodes, func(n *node) bool { return n.liar != nil }) {
		return // a liar can keep asking
	}
	for end := w.now + livenessLimit; w.now < w.net.lastSent+silence; w.sleep(second) {
		w.require(w.now < end, "I10: an idle cluster still sends frames of kind %d", w.net.lastKind)
	}
	w.settle()
	w.Coverage["silent endings"]++
}

// lags reports whether a correct node lacks the newest directory, policy or control state,
// or has a store that it should have removed.
func (w *world) lags(n *node) bool {
	dir := w.truth.dir
	if n.gone || n.liar != nil {
		return false
	}
	if n.core == nil || n.version != dir.Version || len(n.stores) != len(dir.Nodes[n.id].Groups) {
		return true
	}
	return slices.ContainsFunc(dir.Nodes[n.id].Groups, func(id uint64) bool {
		r, want := n.core.Replica(id), dir.Groups[id].Status
		want.Policy = w.confirmedPolicy(dir.Groups[id])
		return r == nil || r.Host.Plane().State() == nil || r.Host.Plane().State().Status != want || want.Policy != dir.Policy.Number
	})
}

// confirmedPolicy returns the number of a group's policy, as the operators' tools learn it.
func (w *world) confirmedPolicy(g *directory.Group) uint64 {
	if w.oldTools {
		return g.Status.Policy
	}
	return w.truth.ledger(g.ID).state().Status.Policy
}
