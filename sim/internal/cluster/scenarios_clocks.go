package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/kv"
)

// maxClockError keeps the clocks within a minute of each other.
const maxClockError = 30 * second

// clockBound is how long after the healing the correct members of a group may disagree on the time [I9].
const clockBound = 15 * second

// requireAgreedClocks requires that any two correct members of a group could vote for one batch.
func (w *world) requireAgreedClocks() {
	for _, g := range w.truth.dir.LiveGroups() {
		var leads []millis
		for _, id := range g.Seats.Nodes {
			if n := w.nodes[id]; n.liar == nil && n.absent == "" && n.core != nil && n.core.Replica(g.ID) != nil {
				leads = append(leads, n.replica(g.ID).lead)
			}
		}
		w.require(len(leads) == 0 || slices.Max(leads)-slices.Min(leads) <= 2*w.first.Config.Params.TimeBound,
			"I9: the clocks still disagree: the correct members of group %d are %v ms ahead", g.ID, leads)
	}
}

// correctionSaver returns multihost.Options.SaveCorrections. Only runs with wrong clocks model that file.
func (n *node) correctionSaver() func(multihost.Corrections) {
	if !n.w.wrongClocks {
		return nil
	}
	return func(c multihost.Corrections) { n.corrections = c }
}

// noteClockSteps counts it as a fault of a node's clock when one of its replicas steps by more than
// the time bound. That ends a fault which may have begun seconds earlier.
func (n *node) noteClockSteps() {
	for r := range n.core.Replicas {
		own := n.replica(r.Group)
		lead := r.Now() - startWall - n.w.now
		if max(lead-own.lead, own.lead-lead) > r.Config.Params.TimeBound {
			n.w.logf("node %d group %d: its time is now %d ms ahead", n.id, r.Group, lead)
			n.trouble()
		}
		own.lead = lead
	}
}

// restartWithClocks sets all clocks while the nodes are down, so that they cannot see the jump.
func (w *world) restartWithClocks(offset func(*node) millis) {
	for _, n := range w.nodes {
		w.hold(n.id)
		n.offset = offset(n)
	}
	w.release()
}

// drift moves the node's clock twenty times a second. Each step is too small to count as a jump.
func (n *node) drift(step, until millis) {
	if n.w.now < until {
		shiftClocks([]*node{n}, max(-maxClockError, min(n.offset+step, maxClockError))-n.offset)
		n.w.after(50, func() { n.drift(step, until) })
	}
}

// wrongClocks: the clocks of all nodes start apart, and then jump and drift beside crashes and
// partitions. Nobody sets them right, and writes and a move go on. In half of the runs a node is down.
func wrongClocks(w *world) {
	w.wrongClocks = true
	w.found(overlapping())
	anyError := func(*node) millis { return w.between(-maxClockError, maxClockError) }
	w.restartWithClocks(anyError)
	if w.oneIn(2) {
		w.hold(w.random.IntN(5))
	}
	clients := []*client{w.user(w.truth.spaces[0]), w.user(w.truth.spaces[1])}
	for range 4 {
		w.startFaults(moveSteps)
		for _, n := range w.nodes {
			switch w.random.IntN(3) {
			case 0:
				shiftClocks([]*node{n}, anyError(n)-n.offset)
			case 1:
				n.drift(w.between(-25, 25), w.now+4*second)
			}
		}
		for range 4 {
			w.sleep(second)
			for _, c := range clients {
				c.do(increment, mixed)
			}
		}
	}
	w.move(w.truth.spaces[0], 0)
	w.settle()
}

// clockLiar: the correct clocks are a minute apart. A member that votes for the time of its choice
// sides with the slowest until a lease is granted, and then with the fastest. In every other run all
// nodes restart at that moment. The lease is too long for the rules on outages to save it.
func clockLiar(w *world) {
	const ttl = 150
	w.wrongClocks = true
	w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1})
	k, order := w.truth.spaces[0], w.random.Perm(4)
	faulty := w.nodes[order[0]]
	faulty.liar = &liar{faulty, ownClock}
	offsets := map[int]millis{order[0]: -maxClockError, order[1]: -maxClockError, order[2]: w.between(0, maxClockError), order[3]: maxClockError}
	w.restartWithClocks(func(n *node) millis { return offsets[n.id] })
	c := w.user(k)
	c.do(increment)
	end := w.now + ttl*second
	c.do(func(_ *client, unique int64) kv.Op { return kv.Grant{ID: unique, TTL: ttl} })
	w.await("the grant to execute", w.truth.acceptedAreExecuted)
	w.hold(faulty.id)
	if w.seed%2 == 1 {
		w.hold(firstFour...)
	}
	faulty.offset = maxClockError
	w.release()
	c.run(increment, ttl/5, 10*second)
	expired := func() bool { return kv.Machine{}.Due(k.rows) == 0 }
	w.runUntil(end-w.now, expired)
	w.require(end-w.now <= w.first.Config.Params.TimeBound, "lease: corrections have cost a lease %d ms", end-w.now)
	w.within(10*second, "the lease to expire", expired)
}

// jumpingBank: transactions between groups commit while every clock jumps to a time of its own.
func jumpingBank(w *world) {
	w.wrongClocks = true
	b, t := w.openBank(false)
	for range 3 {
		for _, n := range w.nodes {
			shiftClocks([]*node{n}, w.between(-maxClockError, maxClockError)-n.offset)
		}
		w.sleep(second)
		tx := t.between(0, 2, 2*second)
		t.transact(tx, never, nil)
		b.drain()
		w.require(tx.parts[0].applied && tx.parts[1].applied, "I9: a transfer between groups has not committed")
	}
	b.audit()
	w.requireNoViewChange()
}
