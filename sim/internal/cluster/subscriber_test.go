package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/kv"
)

// updatesOnly keeps everything else from a watcher, which thus cannot learn of a new epoch.
type updatesOnly struct{ *watcher }

func (x updatesOnly) receive(from auth.PublicKey, f *wire.Frame) bool {
	return f.Kind != subscription.Kind || x.watcher.receive(from, f)
}

// outlast runs one change of the members. Events must arrive both before and after the watchers have learnt of it.
func (s *watching) outlast(writer prober, change func()) {
	w, last, fallbacks := s.w, s.watchers[0].sub.cfg, s.w.Coverage["fallbacks"]
	for _, x := range s.watchers {
		w.net.endpoints[x.c.key] = updatesOnly{x}
	}
	change()
	w.settle()
	s.requireTimely(writer)
	for _, x := range s.watchers {
		w.require(x.subscribed() && x.sub.cfg.Epoch == last.Epoch, "watch: %v is no longer subscribed in epoch %d", x, last.Epoch)
		w.net.endpoints[x.c.key] = x
	}
	w.await("the watchers to follow", func() bool {
		return s.all(func(x *watcher) bool { return x.sub == nil || x.sub.cfg.Epoch == last.Epoch+1 })
	})
	s.requireTimely(writer)
	w.require(w.Coverage["fallbacks"] == fallbacks, "watch: the end of epoch %d has ended a subscription", last.Epoch)
}

// outlastTwo runs two changes in a row. The watchers have time to verify the first, so no subscription may end.
func (s *watching) outlastTwo(writer prober, changes func()) {
	w, last, fallbacks := s.w, s.watchers[0].sub.cfg, s.w.Coverage["fallbacks"]
	changes()
	w.settle()
	s.requireTimely(writer)
	w.require(w.Coverage["fallbacks"] == fallbacks, "watch: two changes in a row have ended a subscription")
	s.requireEpoch(last.Epoch + 2)
}

// missTwo runs two changes of which the watchers cannot learn. That must end each subscription, and a new one follows.
func (s *watching) missTwo(writer prober, changes func()) {
	w, last, fallbacks := s.w, s.watchers[0].sub.cfg, s.w.Coverage["fallbacks"]
	for _, x := range s.watchers {
		w.net.endpoints[x.c.key] = updatesOnly{x}
	}
	changes()
	w.settle()
	writer.put(probePrefix) // which the watchers must not miss
	ended := w.Coverage["fallbacks"] - fallbacks
	w.require(ended == len(s.watchers), "watch: two unverified changes have ended %d of %d subscriptions", ended, len(s.watchers))
	for _, x := range s.watchers {
		w.net.endpoints[x.c.key] = x
	}
	w.await("new subscriptions", func() bool { return s.all((*watcher).subscribed) })
	s.requireTimely(writer)
	s.requireEpoch(last.Epoch + 2)
}

func (s *watching) requireEpoch(epoch uint64) {
	for _, x := range s.watchers {
		s.w.require(x.subscribed() && x.sub.cfg.Epoch == epoch, "watch: %v is not subscribed in epoch %d", x, epoch)
	}
}

// A lost member and a running one are replaced. Then the group grows until f rises, and shrinks again.
// Only the last two changes end the subscriptions, because the watchers are kept from verifying them.
func TestSubscriptionsOutlastChangesOfMembers(t *testing.T) {
	runScript(t, func(w *world) {
		s := overlapping()
		s.nodes, s.keyspaces, s.delegates = 9, 1, 4
		w.found(s)
		k := w.truth.spaces[0]
		all := w.startWatching(k)
		for range 4 {
			all.newWatcher(k, w.takeKey(&w.users), selection{ranges: []kv.Interval{kv.Prefix(probePrefix)}, window: subscription.MinWindow}, 2)
		}
		w.within(second, "the subscriptions", func() bool { return all.all((*watcher).subscribed) })
		writer := all.newProbers()[0]
		all.outlast(writer, func() { w.wipe(4) })
		all.outlast(writer, func() { w.act(&directory.SetMembers{Group: 1, Nodes: []int{5, 2, 3, 4}}) })
		for _, size := range []int{5, 6, 7, 6} {
			all.outlast(writer, func() { w.command(&directory.Resize{Size: size}) })
		}
		all.outlastTwo(writer, func() { w.command(&directory.Resize{Size: 4, Remove: w.truth.dir.Groups[1].Seats.Nodes[:2]}) })
		all.missTwo(writer, func() { w.command(&directory.Resize{Size: 6}) })
		all.audit()
	})
}
