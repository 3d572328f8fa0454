package cluster

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// blockPages keeps every page from reaching its target.
func (w *world) blockPages() {
	w.net.drop = func(_, _ *node, f *wire.Frame) bool { return carries(f, &control.Page{}) }
}

// startBlockedMove returns a keyspace on its way from group 1 to group 2, and a client of it.
func (w *world) startBlockedMove() (*keyspace, *client) {
	w.found(apart())
	k := w.truth.spaces[0]
	c := w.user(k)
	c.do(increment, longRow)
	w.blockPages()
	w.move(k, 2)
	w.sleep(second / 2)
	return k, c
}

func (w *world) requireNoViewChange() {
	w.require(w.Coverage["view left"] == 0, "I9: a correct primary was deposed on a timely network")
}

// busyMove moves a keyspace there and back under a load that fills the slots around the seal.
func busyMove(w *world) {
	s := apart()
	s.skew, s.settings = 300, append(s.settings, "move-page-bytes", "16KiB")
	w.found(s)
	k := w.truth.spaces[0]
	w.user(k).run(func(c *client, unique int64) kv.Op {
		if id := c.lease; id != 0 {
			c.lease = 0
			return kv.Revoke{ID: id}
		}
		return leasing(c, unique)
	}, 150, 0)
	w.user(k).run(readAll, 150, 0)
	for _, target := range []uint64{2, 1} {
		w.move(k, target)
		w.settle()
	}
	w.requireNoViewChange()
}

// oneLink: the backups fetch requests from the primary, also for a keyspace that they have just sealed.
func oneLink(w *world) {
	w.found(overlapping("move-page-bytes", "64KiB"))
	k := w.truth.spaces[0]
	w.net.drop = func(from, to *node, f *wire.Frame) bool {
		return from == nil && message.Kind(f.Kind) == message.KindRequest && to != w.nodes[1] && k.owner == w.truth.ledger(1) && w.admin.idle()
	}
	for range 6 {
		w.user(k).run(increment, 20, 20)
	}
	w.move(k, 0)
	w.settle()
	w.sleep(2 * second)
	w.requireNoViewChange()
}

// oldSession: a session that is older than its expiry, and a silent watch, outlast a move.
func oldSession(w *world) {
	s := apart()
	s.expiry = 12 * second
	w.found(s)
	k := w.truth.spaces[0]
	c, watcher := w.user(k), w.user(k)
	watcher.watch()
	for range 3 {
		c.do(increment)
		w.configure("max-txn-ops", "100")
		w.sleep(5 * second)
	}
	c.do(increment)
	w.move(k, 2)
	w.settle()
	c.do(increment)
	w.within(second, "the watch to follow the move", func() bool { return watcher.seen == k.revision() })
	watcher.close()
}

// longPause: a sealed move outlasts a lease's TTL, every timeout and a request to cancel it.
func longPause(w *world) {
	k, c := w.startBlockedMove()
	c.do(leasing)
	w.net.drop = nil
	w.awaitStep("source sealed")
	w.blockPages()
	w.act(&directory.CancelMove{Group: 1, Number: 1})
	slots := w.Coverage["slots"]
	ticking := w.runUntil(35*second, func() bool { return w.Coverage["slots"] > slots+30 })
	w.require(!ticking, "I10: a group keeps ordering slots for a keyspace that it does not serve")
	w.configure("max-txn-ops", "99")
	w.sleep(second)
	w.net.drop = nil
	w.settle()
	o := c.begin(func(c *client, _ int64) kv.Op { return kv.KeepAlive{ID: c.lease} })
	w.await("a keep-alive", c.idle)
	r, err := kv.DecodeResult(o.result)
	w.require(err == nil && r.Code == kv.CodeOK && k.owner.id == 2, "lease: a lease did not survive the move")
}

// deadTarget: writers are throttled at no cost to the source, until it cancels the move.
func deadTarget(w *world) {
	_, c := w.startBlockedMove()
	w.hold(8, 9, 10, 11)
	c.run(longRow, 30, 0)
	w.awaitStep("throttled")
	slots := w.Coverage["slots"]
	w.sleep(5 * second)
	w.requireNoViewChange()
	w.require(w.Coverage["slots"] <= slots+1, "I10: the source orders the requests that it throttles")
	c.load++
	w.within(30*second, "a throttled write", c.idle)
}

// latePolicy: the target waits for a policy that the source had at the seal.
func latePolicy(w *world) {
	w.startBlockedMove()
	stale := func(_, to *node, f *wire.Frame) bool { return carries(f, &control.DirectoryPage{}) && to.id >= 8 }
	w.net.drop = func(from, to *node, f *wire.Frame) bool { return stale(from, to, f) || carries(f, &control.Page{}) }
	w.configure("max-txn-ops", "100")
	w.sleep(second / 2)
	w.net.drop = stale
	w.awaitStep("target arrived")
}

// slowCleaning: a keyspace moves back as early as the directory allows, to a group that
// has not heard that it should delete its copy.
func slowCleaning(w *world) {
	k, c := w.startBlockedMove()
	w.net.drop = func(_, to *node, f *wire.Frame) bool { return carries(f, &control.DirectoryPage{}) && to.id/4 == 1 }
	w.awaitStep("target clean")
	c.do(deletion, compaction, increment)
	c.do(increment)
	w.sleep(second / 2)
	refusal := w.submit(w.propose(&directory.MoveKeyspace{Keyspace: k.name, Target: 1}))
	w.net.drop = nil
	if w.settle(); refusal != "" {
		w.move(k, 1)
	}
}

// falseStatements: one liar in each group of a move changes nothing.
func falseStatements(w *world) {
	w.startBlockedMove()
	for id := range uint64(3) {
		(&liar{n: w.nodes[4*id]}).witness(id)
	}
	w.sleep(second / 2)
}

// unevenProgress: the source acknowledges what f+1 members of the target have at least,
// although no two of them report the same count.
func unevenProgress(w *world) {
	w.startBlockedMove()
	w.net.drop = func(from, _ *node, f *wire.Frame) bool {
		p, _ := control.Decode(f.Cluster, f)
		m, ok := p.Body.(*control.Progress)
		return ok && p.Group == 2 && m.Pages > 0 && from.id != 8
	}
	w.awaitStep("target page")
	lie := control.Packet{Group: 2, Body: &control.Progress{Status: w.truth.ledger(2).state().Status, Pages: 1000}}.Frame(w.cluster())
	w.sleep(second)
	for _, n := range w.nodes[4:8] {
		n.receive(w.nodes[9].key, lie)
	}
	w.await("an acknowledgement", func() bool { return w.truth.ledger(1).state().Progress().Pages > 0 })
}

// leasedReturn moves a keyspace whose lease clock is already behind, with requests that
// are ordered just after the seal.
func leasedReturn(w *world) {
	w.found(overlapping("move-page-bytes", "64KiB"))
	k := w.truth.spaces[0]
	w.user(k).do(leasing)
	w.move(k, 0)
	w.settle()
	for range 6 {
		w.user(k).run(increment, 30, 20)
	}
	w.sleep(second / 3)
	w.move(k, 1)
	w.settle()
}

// unreportedOpen: the source stays sealed however long it hears nothing of the open.
func unreportedOpen(w *world) {
	_, c := w.startBlockedMove()
	w.net.drop = func(_, to *node, f *wire.Frame) bool { return carries(f, &control.Progress{}) && to.id < 4 }
	w.awaitStep("target open")
	w.sleep(35 * second)
	w.configure("max-txn-ops", "100")
	w.sleep(second)
	c.do(increment)
}
