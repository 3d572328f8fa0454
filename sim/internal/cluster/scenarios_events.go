package cluster

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/lab/bulletin"
	"github.com/tagma-db/tagma/internal/state/subscription"
)

// eventSteps are the steps at which the events campaign crashes nodes. The step also selects one of the
// things that happen to the keyspace.
var eventSteps = []string{"events posted", "follower banned", "events compacted", "keyspace deleted", "keyspace restored",
	"source sealed", "target open", "epoch closed"}

// Every follower has probeTopic. One of the other topics is a prefix of another.
const probeTopic = "probe"

var eventTopics = []string{"a", "a\x00", "b", "c"}

// following is the participants of the events campaign.
type following struct {
	*watching
	steward   *client
	writers   []*client
	followers []*eventFollower
	backup    control.RestorePage
}

// followedEvents has followers of a custom machine's events, under random faults and beside liars, while two
// things happen to the keyspace. Once the faults have healed, they must catch up, and then get each event
// from a subscription within a second.
func followedEvents(w *world) {
	s := overlapping("move-page-bytes", "8KiB")
	s.keyspaces, s.clients, s.skew, s.custom = 1, 8, pick[millis](w, 0, 50, 400), bulletinMachine()
	w.found(s)
	w.corruptSenders(1)
	k := w.truth.spaces[0]
	f := &following{watching: w.startWatching(), steward: w.user(k), writers: []*client{w.user(k), w.user(k)}}
	f.history = &eventHistory{space: k, bans: map[auth.PublicKey]uint64{}, everBanned: map[auth.PublicKey]bool{}}
	for _, topic := range eventTopics[:2] {
		f.do(bulletin.Op{Verb: bulletin.Post, Topic: topic, N: 2})
	}
	f.backup = k.backUp()
	for range 3 {
		f.addFollower()
	}
	f.startFaults()
	for _, step := range []string{w.aimOf(eventSteps), pick(w, eventSteps...)} {
		for _, c := range f.writers {
			c.load++
			c.loop(func() *operation { return f.submit(c, f.randomWrite()) }, 10, pick[millis](w, 5, 100, 300))
		}
		w.sleep(w.between(100, 600))
		f.change(step)
	}
	w.sleep(second / 2)
	f.audit()
}

func (f *following) addFollower() {
	w := f.w
	x := &eventFollower{watching: f.watching, c: w.user(f.history.space), sloth: pick[millis](w, 0, 0, 0, 30, second),
		window: pick(w, subscription.MinWindow, 64<<10, subscription.MaxWindow)}
	x.topics = slices.Compact(slices.Sorted(slices.Values([]string{probeTopic, pick(w, eventTopics...), pick(w, eventTopics...)})))
	w.net.endpoints[x.c.key], f.followers = x, append(f.followers, x)
	f.restartAnywhere(x)
}

// restartAnywhere starts a follower that is not busy in the past, at the present, or after a versioned read.
func (f *following) restartAnywhere(x *eventFollower) {
	w, version := f.w, f.history.version
	if x.restart(version + 1 - min(version, pick[uint64](w, 0, 0, 3, 30))); w.oneIn(3) {
		x.readState()
	}
}

// startFaults is watching.startFaults for followers.
func (f *following) startFaults() {
	w := f.w
	w.startFaults(eventSteps)
	f.lossRate = pick(w, 0, 15, 60)
	for range w.random.IntN(3) {
		w.after(w.between(0, 2*second), func() { f.lag(pick(w, nil, pick(w, w.nodes...))) })
	}
	for range 3 {
		w.after(w.between(0, 2*second), func() {
			if x := pick(w, f.followers...); w.faults.active && !x.busy {
				f.restartAnywhere(x)
			}
		})
	}
}

func (f *following) randomWrite() bulletin.Op {
	w := f.w
	if w.oneIn(6) {
		return bulletin.Op{Verb: bulletin.Touch}
	}
	return bulletin.Op{Verb: bulletin.Post, Topic: pick(w, eventTopics...), N: pick[uint8](w, 1, 1, 2, 5),
		Value: bytes.Repeat([]byte{byte(w.unique())}, pick(w, 0, 10, 10, 10, 10, 700))}
}

func (f *following) submit(c *client, op bulletin.Op) *operation {
	op.Unique = f.w.unique()
	return c.submit(op.Encode(), directory.Write)
}

// do waits until the steward's operation has executed, or a full disk has refused it.
func (f *following) do(op bulletin.Op) {
	o := f.submit(f.steward, op)
	f.w.await("a write", func() bool { return o.refused || o.done && o.executed != nil })
}

func (f *following) probe() { f.do(bulletin.Op{Verb: bulletin.Post, Topic: probeTopic, N: 1}) }

// change does what a step needs to happen.
func (f *following) change(step string) {
	switch w, k := f.w, f.history.space; step {
	case "follower banned":
		f.ban(pick(w, f.followers...))
	case "events compacted":
		f.do(bulletin.Op{Verb: bulletin.Compact, N: pick[uint8](w, 0, 2, 10)})
	case "keyspace deleted":
		if f.probe(); k.owner != nil && len(k.machineRowsIn(k.owner)) > 1 { // or else it is only a tombstone already
			f.doomed = k
			w.command(k.deletion())
			w.await("the deletion", func() bool { return f.doomed == nil })
			w.settle()
		}
	case "keyspace restored":
		k.restore(f.backup)
	case "source sealed", "target open":
		w.move(k, 1-k.owner.id)
		w.settle()
	case "epoch closed":
		if nodes := slices.Clone(w.truth.dir.Groups[k.owner.id].Seats.Nodes); !slices.Contains(nodes, 5) {
			nodes[w.random.IntN(len(nodes))] = 5
			w.act(&directory.SetMembers{Group: k.owner.id, Nodes: nodes})
			w.settle()
		}
	}
}

// ban keeps a follower out for a while, in which events come that it selects.
func (f *following) ban(x *eventFollower) {
	w, op := f.w, bulletin.Op{Verb: bulletin.Ban, Topic: probeTopic, Value: x.c.key[:]}
	if w.runUntil(second, x.subscribed) {
		w.Coverage["bans of a subscriber"]++
	}
	f.do(op)
	f.probe()
	w.sleep(w.between(100, 600))
	delete(f.history.bans, x.c.key)
	op.Verb = bulletin.Unban
	f.do(op)
}

func (f *following) all(holds func(*eventFollower) bool) bool {
	return !slices.ContainsFunc(f.followers, func(x *eventFollower) bool { return !holds(x) })
}

// audit is watching.audit for followers.
func (f *following) audit() {
	w, h := f.w, f.history
	f.walkAll()
	w.faults.active, w.net.drop = false, nil
	w.release()
	for _, c := range f.writers {
		c.load++
	}
	w.settle()
	w.sleep(2 * second) // until the last fault has ended, and the last late frame has come
	w.await("the last writes", func() bool { return !slices.ContainsFunc(f.writers, func(c *client) bool { return !c.idle() }) })
	for _, x := range f.followers {
		if x.sloth = 0; h.everBanned[x.c.key] { // a full disk may have refused that before
			f.do(bulletin.Op{Verb: bulletin.Unban, Topic: probeTopic, Value: x.c.key[:]})
		}
	}
	f.probe()
	w.await("every follower to catch up", func() bool { return f.all(func(x *eventFollower) bool { return x.from > h.version && !x.busy }) })
	for _, x := range f.followers {
		x.restart(h.version + 1)
	}
	w.await("every follower to subscribe", func() bool { return f.all((*eventFollower).subscribed) })
	for range 2 {
		f.do(bulletin.Op{Verb: bulletin.Touch})
		f.probe()
		w.awaitMembers(h.space)
		timely := w.runUntil(senderBound, func() bool { return f.all(func(x *eventFollower) bool { return x.pushed == h.version }) })
		w.require(timely, "I9: on timely links, a subscription has not delivered an event within %d ms", senderBound)
	}
	f.walkAll()
	for _, x := range f.followers {
		x.unsubscribe()
		x.c.close()
		x.stopped = true
	}
}
