package cluster

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim/internal/lonecert"
)

// tentatives follows the results that exist of a group's next slot before any replica has executed it.
type tentatives struct {
	computed []execution
	accepted []acceptance
}

// acceptance is an operation whose client has accepted a tentative result.
type acceptance struct {
	by *client
	*operation
}

// isScratch reports whether a call of the machine is tentative.
func isScratch(rows machine.Rows) bool {
	r, ok := rows.(interface{ Tentative() bool })
	return ok && r.Tentative()
}

// computeTentatively notes a replica's tentative execution, unless another has already executed the slot.
func (l *ledger) computeTentatively(x execution) {
	l.w.Coverage["tentative results computed"]++
	if x.Seq > uint64(len(l.slots))+l.state().SeqOffset {
		l.next.computed = append(l.next.computed, x)
	}
}

// acceptEarly reports whether a client has accepted a result that a replica has computed for the next slot.
func (l *ledger) acceptEarly(c *client, o *operation, seq message.Seq) bool {
	if int(seq) != len(l.slots)+1 || !hasResult(l.next.computed, o.bytes, o.result) {
		return false
	}
	l.next.accepted = append(l.next.accepted, acceptance{c, o})
	c.space.behind = true
	l.w.Coverage["tentative results accepted"]++
	return true
}

func hasResult(calls []execution, op, result []byte) bool {
	return slices.ContainsFunc(calls, func(x execution) bool { return bytes.Equal(x.Op, op) && bytes.Equal(x.result, result) })
}

// checkTentatives requires that the first execution of a slot gives every result that was accepted for it.
func (l *ledger) checkTentatives(calls []execution) {
	for _, a := range l.next.accepted {
		k := a.by.space
		l.w.require(hasResult(calls, a.bytes, a.result), "I5: slot %d of group %d lacks a result that a client of %s has accepted", len(l.slots), l.id, k.name)
		k.behind = false
		for _, o := range k.reads {
			o.early = false
			k.observe(o)
		}
	}
	for _, x := range l.next.computed {
		if !hasResult(calls, x.Op, x.result) {
			l.w.Coverage["tentative results dropped"]++
		}
	}
	l.next = tentatives{}
}

// acceptedAreExecuted reports whether no client is ahead of its group.
func (t *truth) acceptedAreExecuted() bool {
	return !slices.ContainsFunc(t.ledgers, func(l *ledger) bool { return len(l.next.accepted) > 0 })
}

// loneCertificates has three clients write to one keyspace under random faults, while the losses of
// package lonecert make replicas drop tentative results.
func loneCertificates(w *world) {
	w.found(overlapping())
	k, holder := w.truth.spaces[0], w.nodes[1+w.random.IntN(4)]
	if w.unscripted || w.oneIn(2) {
		w.corrupt(1 + w.random.IntN(4))
	}
	w.startFaults([]string{"no step"})
	w.net.drop = func(from, to *node, f *wire.Frame) bool {
		lost := w.faults.active && f.Group == k.owner.id && lonecert.Loses(f, from == holder, to == holder)
		if lost {
			w.net.reconnect(from, to)
		}
		return lost
	}
	for range 3 {
		w.user(k).run(pick[workload](w, increment, mixed), 30, 100)
	}
	for range 4 {
		w.sleep(w.between(second/2, 2*second))
		w.hold(1+w.random.IntN(4), 1+w.random.IntN(4)) // they forget their pending requests
		w.release()
	}
}
