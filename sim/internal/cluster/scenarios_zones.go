package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// zoneSteps are those at which the scenario adds short crashes to its outage.
var zoneSteps = []string{"state installed", "epoch closed", "epoch entered", "log truncated", "source sealed"}

// zoneWork is what a cluster does when its outage begins. It calls disturb, and ends while the outage lasts.
type zoneWork struct {
	name              string
	groups, keyspaces int
	spare             bool // there is one more node
	run               func(*zoneRun)
}

var zoneWorks = []zoneWork{
	{"writes", 1, 1, false, (*zoneRun).write},
	{"a key rotation", 1, 1, false, (*zoneRun).rotateKey},
	{"a new member", 1, 1, true, (*zoneRun).replaceMember},
	{"watchers", 1, 1, false, (*zoneRun).subscribe},
	{"indexed reads", 1, 1, false, (*zoneRun).readRanges},
	{"wrong clocks", 1, 1, false, (*zoneRun).restartWithWrongClocks},
	{"a move", 2, 1, false, (*zoneRun).moveKeyspace},
	{"transactions", 2, bankKeyspaces, false, (*zoneRun).transfer},
	{"probes", 1, 1, true, (*zoneRun).recordAbsence},
}

// zoneCoverage is what a long campaign must have done.
func zoneCoverage() []string {
	all := []string{"groups of 6", "groups of 9", "outages beside a liar", "outages in a row", "unscripted liars", "nodes wiped", "state installed",
		"keys rotated", "seat taken", "keyspaces moved", "commits across groups", "ranges"}
	for _, how := range absences {
		all = append(all, "outages: "+string(how))
	}
	for _, work := range zoneWorks {
		all = append(all, "outages during "+work.name)
	}
	return slices.Compact(all)
}

// zoneRun is a cluster in three zones whose groups all have the same six or nine members.
type zoneRun struct {
	*world
	size   quorum.Size
	outage *outage
}

// zones requires that all work completes with n−q faulty members in each group, of which up to f lie [I9].
// In half of the runs the next outage begins as soon as the first has ended, and needs those who have returned.
func zones(w *world) {
	work, zone := zoneWorks[w.seed%uint64(len(zoneWorks))], w.random.IntN(zoneCount)
	z := &zoneRun{world: w, size: pick[quorum.Size](w, 6, 6, 6, 6, 6, 9)}
	z.found(work)
	z.outage = w.newOutage(z.size, zone)
	work.run(z)
	z.requireService()
	w.Coverage["outages during "+work.name]++
	if z.outage.end(); w.oneIn(2) {
		w.Coverage["outages in a row"]++
		z.outage = w.newOutage(z.size, (zone+1)%zoneCount)
		z.outage.begin()
		z.requireService()
		z.outage.end()
	}
}

func (z *zoneRun) found(work zoneWork) {
	w, size := z.world, int(z.size)
	s := setup{nodes: size, keyspaces: work.keyspaces + 1, delegates: 4, skew: pick[millis](w, 0, 50, 400), interval: pick[message.Seq](w, 4, 4, 8),
		settings: []string{"probe-interval", "1h", "move-page-bytes", "8KiB"}}
	for range work.groups {
		s.groups = append(s.groups, w.random.Perm(size))
	}
	slices.Sort(s.groups[0])                 // as in every genesis
	for _, at := range w.random.Perm(size) { // so successive primaries may share a zone
		w.zones = append(w.zones, at%zoneCount)
	}
	if work.spare {
		s.nodes, w.zones = size+1, append(w.zones, w.random.IntN(zoneCount))
	}
	w.found(s)
	w.Coverage[fmt.Sprint("groups of ", size)]++
	for _, id := range w.random.Perm(size)[:pick(w, 0, z.size.F())] {
		if w.corrupt(id); w.unscripted {
			w.nodes[id].improviser.left /= 8
		}
	}
}

// disturb starts short random faults, and the outage among them.
func (z *zoneRun) disturb() {
	z.startFaults(zoneSteps)
	z.outage.beginSoon()
}

// requireService runs a command, and more slots than a group can order without a stable checkpoint.
func (z *zoneRun) requireService() {
	z.outage.awaitBeginning()
	z.configure("max-txn-ops", "100")
	z.faults.active = false
	c := z.user(z.truth.spaces[len(z.truth.spaces)-1]) // no work uses that keyspace
	for range z.first.Config.Params.Log + 1 {
		c.do(increment)
	}
	c.do(readAll)
	c.close()
}

// present returns a correct member that the outage spares.
func (z *zoneRun) present() int {
	order := z.random.Perm(int(z.size))
	return order[slices.IndexFunc(order, func(id int) bool { return !z.nodes[id].lies() && !slices.Contains(z.outage.victims, id) })]
}

func (z *zoneRun) write() {
	c := z.user(z.truth.spaces[0])
	c.watch()
	c.run(mixed, 12, 100)
	z.disturb()
	z.outage.awaitBeginning()
	c.do(longRow, leasing, readAll)
	z.await("the watch", func() bool { return c.seen == c.space.revision() })
}

// changeSeat begins the outage around the start of a change, or else while only the victims and the
// member that leaves can see the end of the epoch.
func (z *zoneRun) changeSeat(leaver int, start func()) {
	if z.oneIn(3) {
		z.disturb()
		start()
		return
	}
	z.startFaults(zoneSteps)
	start()
	z.await("the end of the epoch", func() bool { return z.Coverage["epoch closed"] > 0 })
	laggards := slices.DeleteFunc(z.random.Perm(len(z.nodes)), func(id int) bool { return id == leaver || slices.Contains(z.outage.victims, id) })
	z.outage.beginAfterHeadStart(laggards, concludesEpoch, z.between(1, 600))
}

func (z *zoneRun) rotateKey() {
	n := z.nodes[z.present()]
	z.changeSeat(n.id, func() {
		n.nextKey = z.newKey()
		n.askForRotation()
	})
	z.await("the old key to stop", func() bool { return n.gone })
	z.settle()
}

// replaceMember drains a member of the spare node's zone, whether that is faulty or not.
func (z *zoneRun) replaceMember() {
	spare := int(z.size)
	leaver := slices.Index(z.zones, z.zones[spare])
	z.user(z.truth.spaces[0]).do(increment, longRow)
	z.changeSeat(leaver, func() { z.command(&directory.SetNodeState{Nodes: []int{leaver}, State: directory.Draining}) })
	z.settle()
	z.require(slices.Contains(z.truth.dir.Groups[0].Seats.Nodes, spare), "I9: the spare node has no seat")
}

func (z *zoneRun) subscribe() {
	k := z.truth.spaces[0]
	x, by := z.startWatching(k), z.newScribe(k)
	for range 2 {
		x.addWatcher(k, z.randomRanges(watchedKeys)...)
	}
	by.run(by.next, 10, 200)
	z.disturb()
	z.outage.awaitBeginning()
	x.audit()
}

func (z *zoneRun) readRanges() {
	x := z.newRangeRun(z.truth.spaces[0])
	x.newReader(listed)
	z.disturb()
	x.load(4, 200, z.outage.awaitBeginning)
	x.load(3, 20, nil)
}

// restartWithWrongClocks has the remaining members agree on the time, and stop waiting for links to the others.
func (z *zoneRun) restartWithWrongClocks() {
	z.wrongClocks = true
	z.outage.begin()
	z.restartWithClocks(func(*node) millis { return z.between(-maxClockError, maxClockError) })
	for _, n := range z.nodes {
		n.post(func() { n.core.AwaitLinks() })
	}
	z.sleep(clockBound)
	z.requireAgreedClocks()
	if z.hasLiar(z.founding.Groups[0].Nodes) || z.outage.how == deaf || z.outage.how == unheard {
		return // a node that answers only some others delays them for readyBound
	}
	for _, n := range z.running() {
		z.require(n.absent != "" || len(n.core.AwaitedLinks()) == 0, "I9: node %d still waits for its links", n.id)
	}
}

func (z *zoneRun) moveKeyspace() {
	k := z.truth.spaces[0]
	c := z.user(k)
	c.do(increment, longRow)
	c.run(mixed, 5, 200)
	z.disturb()
	z.move(k, 0)
	z.settle()
	z.require(k.owner.id == 0, "I9: the keyspace has not moved")
}

func (z *zoneRun) transfer() {
	b := z.newBank(nil)
	t := b.tellers[0]
	z.disturb()
	t.run(3, 200, t.step)
	z.outage.awaitBeginning()
	b.audit()
}

// recordAbsence needs the word of every remaining member.
func (z *zoneRun) recordAbsence() {
	z.configure("probe-interval", "500ms")
	z.disturb()
	z.outage.awaitBeginning()
	z.await("the victims to be recorded as down", func() bool {
		return !slices.ContainsFunc(z.outage.victims, func(id int) bool { return z.truth.dir.Nodes[id].DownSince == 0 })
	})
	z.configure("probe-interval", "1h")
}

// outdatedZone: a zone stops hearing while its members, which are f+1, still wait for a transaction's decision.
// They repeat their vote for ever, and that must not keep the coordinator from learning that the others have finished.
func outdatedZone(w *world) {
	members := []int{0, 1, 2, 3, 4, 5}
	w.found(setup{nodes: len(members), groups: [][]int{members, members}, keyspaces: bankKeyspaces, settings: []string{"probe-interval", "1h"}})
	b := w.newBank(nil)
	t := b.tellers[0]
	other := slices.IndexFunc(b.accounts, func(a account) bool { return a.home.owner != b.accounts[0].home.owner })
	b.blockDecisions()
	tx := t.between(0, other, 5*second)
	t.commitHalf(tx)
	o := &outage{w: w, victims: members[4:], how: deaf}
	o.begin()
	vote := twophase.Notice{Link: tx.parts[0].link(tx.parts[1]), Kind: twophase.VoteThen}
	repetition := control.Packet{Group: tx.parts[0].k.owner.id, Body: &control.Notices{Sender: tx.parts[1].k.owner.id, Repeat: true, List: []twophase.Notice{vote}}}
	var repeat func()
	repeat = func() { // more often than they would, so that the outcome does not depend on the phases of the timers
		for _, from := range o.victims {
			for _, to := range members[:4] {
				w.net.send(w.nodes[from].key, w.nodes[to].key, repetition.Frame(w.cluster()))
			}
		}
		if b.open() {
			w.after(second/100, repeat)
		}
	}
	repeat()
	w.net.drop = nil
	w.within(5*second, "the end of the transaction", func() bool { return !b.open() })
	b.audit()
	o.end()
}
