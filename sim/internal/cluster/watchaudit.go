package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/kv"
)

// senderBound is how long a silent or lying sender may delay an event that the correct members have executed.
const senderBound = second

// expiryBound is how long a replica may keep a subscription that is not renewed.
const expiryBound = 17 * second

// prober writes to a watched keyspace once the faults have healed.
type prober struct {
	*client
	wrap func(kv.Op) kv.Op
}

// audit heals the faults, and requires that every watcher catches up. Each must then get its events
// and its progress from a new subscription within senderBound, whatever the liars do.
func (s *watching) audit() {
	w := s.w
	s.walkAll()
	w.faults.active, w.net.drop = false, nil
	w.release()
	for _, c := range w.clients {
		c.load++
	}
	for _, x := range s.watchers {
		x.sloth = 0
		x.wake(0)
	}
	w.settle()
	w.sleep(2 * second) // until the last fault has ended, and the last late frame has come
	w.await("the watchers to find their keyspaces", func() bool {
		return s.all(func(x *watcher) bool { h, _ := x.c.space.header(); return !h.IsPointer() && x.c.idle() })
	})
	probers := s.newProbers()
	for _, p := range probers {
		p.put(probePrefix)
		w.await("every watcher to catch up", func() bool { return s.caughtUp(p.space) })
	}
	for _, x := range s.watchers {
		x.restart(x.chronicle().last + 1)
	}
	w.await("every watcher to subscribe", func() bool { return s.all((*watcher).subscribed) })
	for _, p := range probers {
		s.requireTimely(p)
	}
	s.walkAll()
	for _, x := range s.watchers {
		x.stop()
	}
	if s.hoarded {
		s.requireExpiry(probers[0])
	}
}

// requireExpiry requires that the replicas of a keyspace forget the subscriptions that nobody renews.
func (s *watching) requireExpiry(p prober) {
	w, id := s.w, p.space.owner.id
	w.sleep(expiryBound)
	p.put(probePrefix) // an idle replica has no rounds
	for _, n := range w.running() {
		if r := n.core.Replica(id); r != nil && !n.lies() {
			count := s.hubs.of(r.Host).Stats().Subscriptions
			w.require(count == 0, "I7: node %d keeps %d subscriptions that nobody renews", n.id, count)
		}
	}
	s.walkAll()
}

func (s *watching) walkAll() {
	for _, n := range s.w.running() {
		s.walkHubs(n)
	}
}

// newProbers returns one for each watched keyspace.
func (s *watching) newProbers() (all []prober) {
	for _, x := range s.watchers {
		switch k := x.c.space; {
		case slices.ContainsFunc(all, func(p prober) bool { return p.space == k }):
		case s.guard != nil:
			all = append(all, prober{s.guard.steward, asRoot})
		case s.table != nil:
			all = append(all, prober{s.table.client(k), func(op kv.Op) kv.Op { return kv.InShard{Op: op} }})
		default:
			all = append(all, prober{s.w.user(k), func(op kv.Op) kv.Op { return op }})
		}
	}
	return all
}

// put writes a key with a prefix, and returns its revision once all correct members have executed that.
func (p prober) put(prefix []byte) int64 {
	w, k := p.w, p.space
	o := p.begin(func(_ *client, unique int64) kv.Op {
		h, isShard := k.header()
		for i := 0; ; i++ {
			if key := fmt.Append(slices.Clone(prefix), unique, "-", i); !isShard || h.Holds(key) {
				return p.wrap(kv.Put{Key: key})
			}
		}
	})
	w.await("a write", func() bool { return o.executed != nil })
	w.awaitMembers(k)
	r, err := kv.DecodeResult(o.executed)
	w.require(err == nil && r.Code == kv.CodeOK, "error: a write to %s has failed: %v", k.name, r.Code)
	return r.Revision
}

// awaitMembers waits until the correct members of a keyspace's group have executed its newest slot.
func (w *world) awaitMembers(k *keyspace) {
	slot := len(k.owner.slots)
	w.await("the correct members to execute it", func() bool {
		return !slices.ContainsFunc(w.truth.dir.Groups[k.owner.id].Seats.Nodes, func(id int) bool {
			r := w.nodes[id].replica(k.owner.id)
			return !w.nodes[id].lies() && w.nodes[id].absent == "" && (r == nil || r.Applied() < uint64(slot))
		})
	})
}

func (s *watching) caughtUp(k *keyspace) bool {
	return s.all(func(x *watcher) bool { return x.c.space != k || x.from > s.chronicles[k].last })
}

// requireTimely writes keys that all watchers select, and then one that none does.
func (s *watching) requireTimely(p prober) {
	w := s.w
	within := func(what string, holds func(*watcher) bool) {
		ok := w.runUntil(senderBound, func() bool { return s.all(func(x *watcher) bool { return x.c.space != p.space || holds(x) }) })
		w.require(ok, "I9: on timely links, a subscription to %s has not delivered %s within %d ms", p.space.name, what, senderBound)
	}
	for range 2 {
		revision := p.put(probePrefix)
		within("an event", func(x *watcher) bool { return x.pushed >= revision })
	}
	revision := p.put([]byte("y"))
	for _, x := range s.watchers {
		x.requestProgress(x.chronicle().last)
	}
	within("its progress", func(x *watcher) bool { return x.sub != nil && x.sub.taken >= revision })
}
