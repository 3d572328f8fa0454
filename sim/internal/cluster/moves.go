package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// moveSteps are the steps at which the moves campaign crashes nodes.
var moveSteps = []string{"directory copying", "source sending", "target receiving", "target page", "source page", "source sealed",
	"target arrived", "target open", "directory moved", "source cleaning", "source clean", "target clean",
	"directory cancelling", "source aborted", "directory cancelled", "target cleaning", "source aborted", // twice, because the seed chooses by position
	"epoch closed", "key retired", "log truncated", "group created", "group retired", "node evicted"}

// moves moves keyspaces among several groups under random faults.
func moves(w *world) {
	aim := w.aimOf(moveSteps)
	s := setup{nodes: 5 + w.random.IntN(4), groups: [][]int{firstFour}, keyspaces: 2, skew: pick[millis](w, 0, 50, 400),
		settings: []string{"move-page-bytes", pick(w, "512", "1KiB", "2KiB")}}
	switch aim {
	case "target arrived":
		s.skew = 700
	case "target cleaning":
		s.settings = []string{"move-page-bytes", "256"}
	case "group created":
		s.nodes = 5
	case "node evicted":
		s.settings = append(s.settings, "probe-interval", "200ms", "evict-after", "1s")
	}
	for range 1 + w.random.IntN(2) {
		s.groups = append(s.groups, w.random.Perm(s.nodes)[:4])
	}
	w.found(s)
	fixedSeats := slices.Index(moveSteps, aim) < slices.Index(moveSteps, "epoch closed")
	for i, id := range w.random.Perm(s.nodes)[:pick(w, 0, 1, s.nodes)] {
		if i == 0 || fixedSeats && !slices.ContainsFunc(s.groups, func(g []int) bool { return slices.Contains(g, id) && w.hasLiar(g) }) {
			w.corrupt(id)
		}
	}
	w.startFaults(moveSteps)
	k := pick(w, w.truth.spaces...)
	w.user(k).watch()
	w.user(k).do(increment, longRow, longRow, mixed, mixed)
	w.user(k).run(mixed, 25, pick[millis](w, 30, 200))
	w.user(pick(w, w.truth.spaces...)).run(mixed, 10, 400)
	if w.seed/uint64(len(moveSteps))%4 == 3 {
		w.jumpClocks()
	}
	source := k.owner.id
	w.startMove(k, (source+1+w.random.Uint64N(uint64(len(s.groups)-1)))%uint64(len(s.groups)))
	w.disturbMove(aim, source)
	if w.settle(); fixedSeats && k.owner.id != source && w.oneIn(3) {
		w.startMove(k, source)
		w.settle()
	}
}

// jump is how far clocks run ahead. Sessions and proposals last longer.
const jump = 1800 * second

// followJump is long enough for the members of a group to find that all their clocks have jumped.
const followJump = second / 10

func shiftClocks(nodes []*node, by millis) {
	for _, n := range nodes {
		n.offset += by
		n.trouble()
		n.post(func() {})
	}
}

// jumpClocks soon has all clocks run ahead for a moment.
func (w *world) jumpClocks() {
	nodes, start := slices.Clone(w.nodes), w.between(0, second/2)
	w.after(start, func() { shiftClocks(nodes, jump) })
	w.after(start+w.between(50, second), func() { shiftClocks(nodes, -jump) })
	w.Coverage["clock jumps"]++
}

// startMove moves a keyspace alone, or with nearly all that its group owns.
func (w *world) startMove(k *keyspace, target uint64) {
	if w.oneIn(2) {
		w.move(k, target)
		return
	}
	g, at := w.truth.dir.Owner(k.name), directory.Position(k.name)
	w.act(&directory.StartMove{Source: g.ID, Target: target, Ranges: g.Ranges.Without(directory.Ranges{{Lo: at + 1, Hi: at + 9}})})
}

// disturbMove makes another change while a move runs.
func (w *world) disturbMove(aim string, source uint64) {
	m := w.truth.dir.Groups[source].Orders.Move
	switch w.sleep(w.between(0, 150)); aim {
	case "target cleaning": // takes a slot of its own only if there is much to delete
		w.runUntil(faultLimit, func() bool { return w.truth.ledger(m.Target).state().Progress().Pages > control.Window })
		fallthrough
	case "directory cancelling", "source aborted", "directory cancelled":
		w.act(&directory.CancelMove{Group: source, Number: m.Number})
	case "epoch closed":
		w.command(&directory.SetNodeState{Nodes: []int{pick(w, w.truth.dir.Groups[pick(w, m.Source, m.Target)].Seats.Nodes...)}, State: pick(w, directory.Draining, directory.Leaving)})
	case "key retired":
		w.changeKey()
	case "group created":
		w.configure("balance-tolerance", "50")
		w.configure("rebalance", "on")
	case "group retired":
		w.settle()
		w.act(&directory.StartMove{Source: 1, Target: 0, Ranges: w.truth.dir.Groups[1].Ranges})
		w.act(&directory.MergeGroup{Group: 1})
	case "node evicted":
		id := w.expendable()
		w.destroy(id)
		w.await("an eviction", func() bool { return w.truth.dir.Nodes[id].State == directory.Evicted })
	case "target arrived":
		w.configure("view-timeout", "400ms")
	}
}

// apart has three groups without a common node, and no probes that could cancel a move.
func apart() setup {
	return setup{nodes: 12, groups: [][]int{firstFour, {4, 5, 6, 7}, {8, 9, 10, 11}}, keyspaces: 2, settings: []string{"probe-interval", "1h"}}
}
