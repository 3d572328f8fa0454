package cluster

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/kv"
)

// oneWatchedGroup founds a cluster of one group with one keyspace.
func (w *world) oneWatchedGroup(delegates int) (*watching, *keyspace) {
	w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1, delegates: delegates})
	return w.startWatching(w.truth.spaces[0]), w.truth.spaces[0]
}

// staleRights: a watcher subscribes after tentative replies have acknowledged the loss of a
// permission, while no replica has got the commits. It must not see the keys of that permission.
func staleRights(w *world) {
	w.oldTools = false // so every client accepts tentative replies
	s, k := w.oneWatchedGroup(2)
	g, writer := s.newGuard(k), w.newScribe(k)
	letter := limitedAreas[0]
	if !g.readable.has(limitedAreas) {
		g.begin(g.steward, permissionOf(kv.RoleGrant, letter), (*watcher).limited, func() { g.readable |= areaOf(letter) })
	}
	writer.store(func(unique int64) kv.Op { return kv.Put{Key: []byte{letter}, Value: fmt.Append(nil, unique)} })
	x := s.newWatcher(k, w.takeKey(&w.users), selection{ranges: []kv.Interval{kv.Prefix([]byte{letter})}, window: subscription.MinWindow, user: limitedUser}, 2)
	w.within(second, "the first event", func() bool { return x.subscribed() && x.from > 2 })
	w.delayFrames(300, func(_ *node, f *wire.Frame) bool { return message.Kind(f.Kind) == message.KindCommit })
	r := g.begin(g.steward, permissionOf(kv.RoleRevoke, letter), (*watcher).limited, func() { g.readable &^= areaOf(letter) })
	w.within(100, "tentative replies", func() bool { return r.done })
	w.require(r.executed == nil, "usage: the change has committed")
	r.ackedAt = w.now
	x.restart(2)
	w.within(second, "progress without the event", func() bool { return x.from > 2 })
	x.stop()
}

// unfinishedDelete: the primary's proposals are late while a large delete is unfinished. Neither an open
// subscription nor a new one passes that revision, and both watchers get its events in the end.
func unfinishedDelete(w *world) {
	s, k := w.oneWatchedGroup(1)
	writer := w.newScribe(k)
	deleteBulk := writer.fillBulk()
	sel := selection{ranges: []kv.Interval{{Key: bulkKey(bulkKeys - 4), End: bulkKey(bulkKeys)}}, window: subscription.MinWindow}
	w.sleep(second / 10)
	revision := int64(k.revision()) + 1
	early := s.newWatcher(k, w.takeKey(&w.users), sel, revision)
	w.within(second, "a subscription", early.subscribed)
	o := writer.begin(func(_ *client, unique int64) kv.Op { return asRoot(deleteBulk(unique)) })
	w.delayFrames(300, func(_ *node, f *wire.Frame) bool {
		return o.executed != nil && message.Kind(f.Kind) == message.KindPrePrepare
	})
	w.within(100, "the delete", func() bool { return o.done })
	early.requestProgress(revision)
	late := s.newWatcher(k, w.takeKey(&w.users), sel, revision)
	w.within(2*second, "the events of the delete", func() bool { return s.caughtUp(k) })
	early.stop()
	late.stop()
}

// revokedWatcher: a subscription ends in the slot that revokes its client key, although its group
// applies that policy without reporting to the directory.
func revokedWatcher(w *world) {
	s := overlapping()
	s.delegates, w.oldTools = 1, false
	w.found(s)
	k := w.truth.spaces[0]
	all, writer := w.startWatching(k), w.newScribe(k)
	writer.store(func(unique int64) kv.Op { return writer.put(writer.key(), unique) })
	x := all.newWatcher(k, w.takeKey(&w.users), selection{ranges: []kv.Interval{kv.Prefix(probePrefix)}, window: subscription.MinWindow}, 2)
	w.within(second, "a subscription", x.subscribed)
	all.revokeKey(x, writer)
}

// hoardedEvents: a client takes none of 12 MB of events, and then fills the hubs with subscriptions.
// A watcher beside it keeps its own subscription, and a new one can subscribe.
func hoardedEvents(w *world) {
	s, k := w.oneWatchedGroup(1 + hoarderKeys)
	writer, h := w.newScribe(k), w.newHoarder(k)
	sel := selection{ranges: []kv.Interval{kv.Prefix(probePrefix)}, window: subscription.MaxWindow}
	first := s.newWatcher(k, w.takeKey(&w.users), sel, 2)
	w.within(second, "a subscription", first.subscribed)
	for range hoarderKeys {
		h.open([]changes.Span{{}}, subscription.MaxWindow)
	}
	for range 60 {
		writer.store(func(unique int64) kv.Op {
			return kv.Put{Key: probePrefix, Value: fmt.Append(make([]byte, 100<<10), unique)}
		})
	}
	s.walkAll()
	w.require(w.Coverage["subscriptions ended: overloaded"] > 0, "usage: the events have not filled a hub")
	h.run(30, 10, manyRanges())
	w.sleep(second / 2)
	h.run(200, 1, []changes.Span{{}}) // these fill what the large ones have left
	w.sleep(second / 2)
	w.within(second, "a subscription at full hubs", s.newWatcher(k, w.takeKey(&w.users), sel, int64(k.revision())+1).subscribed)
	w.require(w.Coverage["fallbacks"] == 0, "I7: a hostile client has ended the subscription of another")
	s.audit()
}
