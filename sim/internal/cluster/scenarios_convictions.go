package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// convictionSteps are the steps at which the convictions campaign crashes nodes.
var convictionSteps = []string{"node convicted", "seat forfeited", "learner ready", "step recorded", "last seat taken", "conviction ended", "epoch closed"}

// plots are what a run of that campaign is about.
var plots = []func(*prosecution){(*prosecution).rotates, (*prosecution).wipes, (*prosecution).fallsSilent, (*prosecution).censors, (*prosecution).slanders,
	(*prosecution).publishesKeys, (*prosecution).isDrained, (*prosecution).hasNoSpare, (*prosecution).isFramed, (*prosecution).runsBadBuild, (*prosecution).outlastsRecovery}

// prosecution is a run in which nodes lie one after the other, and try to get away with it.
type prosecution struct {
	*world
	space *keyspace
	table *table // nil unless a shard splits
}

// convictions runs one or two plots under random faults. Keyspaces move or a shard splits meanwhile.
func convictions(w *world) {
	s := setup{nodes: 6 + w.random.IntN(3), groups: [][]int{firstFour, w.random.Perm(5)[:4], w.random.Perm(6)[:4]}, keyspaces: 2, skew: pick[millis](w, 0, 50),
		settings: []string{"probe-interval", "500ms", "evict-after", "1h"}}
	splits, old := w.oneIn(4), w.oneIn(5)
	if splits {
		s = withTable(s, "move-page-bytes", "2KiB")
	}
	if old {
		s.version = protocol.V5
	}
	w.removesLiars = true
	if w.found(s); old {
		w.upgradeCalmly(protocol.Newest)
		w.configure(directory.RemoveLiarsName, "on") // an upgrade leaves it off
	}
	w.truth.verdicts.strict = true
	t := &prosecution{world: w}
	if splits {
		t.table = w.newTable(1, 1, nil)
		t.table.fill(5, 600)
		t.space = t.table.root()
	} else {
		t.space = pick(w, w.truth.spaces...)
		w.user(t.space).do(increment, longRow, mixed)
		w.user(t.space).run(mixed, 20, 500)
	}
	w.startFaults(convictionSteps)
	plots[w.seed/uint64(len(convictionSteps))%uint64(len(plots))](t)
	if w.oneIn(6) {
		pick(w, plots[:5]...)(t)
	}
	if w.settle(); splits {
		t.table.audit()
	}
	w.truth.checkProofs(w.truth.ledger(0).own, "group 0")
	w.truth.checkRestore()
}

// pickLiar returns a correct node with a seat. It first makes sure that another could take that.
func (t *prosecution) pickLiar() *node {
	t.settle()
	fitNodes := slices.DeleteFunc(slices.Clone(t.truth.dir.Nodes), func(n *directory.Node) bool { return n.State != directory.Active || t.nodes[n.ID].lies() })
	if len(fitNodes) < 6 {
		t.addNodes(6 - len(fitNodes))
	}
	seated := slices.DeleteFunc(fitNodes, func(n *directory.Node) bool { return len(n.Groups) == 0 })
	return t.nodes[pick(t.world, seated...).ID]
}

// lie makes a node lie in some way, while the data is on the move.
func (t *prosecution) lie(lies ...string) *turncoat {
	n := t.pickLiar()
	t.disturb()
	if len(lies) == 0 {
		lies = []string{twoCheckpoints, twoCheckpoints, falseRoot, malformed, privateProofs}
	}
	behaviour := pick(t.world, "", "", lapse, "equivocate", "lie")
	x := t.turn(n, behaviour, pick(t.world, lies...))
	if behaviour == "equivocate" || behaviour == "lie" { // a replica takes those up when it starts
		n.stop()
		n.start()
	}
	return x
}

// disturb starts a split or a move.
func (t *prosecution) disturb() {
	if t.table != nil && t.Coverage["split ordered"] == 0 {
		t.table.order(t.space, 1)
		t.intent = nil
		t.table.run(8, 200, t.table.step)
		t.Coverage["lies beside a split"]++
	} else if g := pick(t.world, t.truth.dir.LiveGroups()...); t.table == nil && t.submit(t.propose(&directory.MoveKeyspace{Keyspace: t.space.name, Target: g.ID})) == "" {
		t.Coverage["lies beside a move"]++
	}
}

func (t *prosecution) awaitConviction(x *turncoat) { t.await("a conviction", x.convicted) }

// awaitLastLie waits until a convicted node signs true roots again, and the others have passed the slots of its false
// ones. A second false root for one slot would be more than f faults, and correct replicas would rightly halt.
func (t *prosecution) awaitLastLie(x *turncoat) {
	t.await("the liar to stop", func() bool { return x.falseGroup == nil })
	var last message.Seq
	for _, n := range t.running() {
		if r := n.core.Replica(x.group); r != nil {
			last = max(last, r.Host.Report().Executed+1) // an invented checkpoint can be one slot ahead
		}
	}
	behind := func(id int) bool {
		n := t.nodes[id]
		return !n.gone && (n.core == nil || n.core.Replica(x.group) == nil || n.core.Replica(x.group).Host.Report().Stable <= last)
	}
	var nudgeAt millis
	t.await("a stable checkpoint after the false roots", func() bool {
		if t.now >= nudgeAt {
			nudgeAt = t.now + second/2
			t.nudge(x.group)
		}
		return !slices.ContainsFunc(t.truth.dir.Groups[x.group].Seats.Nodes, behind)
	})
}

// awaitRemovals waits until convicted nodes have lost all the seats that they should.
func (t *prosecution) awaitRemovals() {
	t.await("the removal of a liar", func() bool { return t.truth.settled && t.truth.overdueSeat() == "" })
}

// conclude lets the cluster do its part, and then has the operators end the conviction in one of their three ways.
func (t *prosecution) conclude(n *node) {
	t.awaitRemovals()
	if t.oneIn(2) {
		t.truth.checkRestore()
	}
	active := &directory.SetNodeState{Nodes: []int{n.id}, State: directory.Active}
	t.require(t.submit(t.propose(active)) != "", "conviction: node %d was made active without a new key", n.id)
	switch t.random.IntN(3) {
	case 0:
		t.wipe(n.id)
		t.Coverage["liars replaced"]++
	case 1:
		t.pardon(n)
	default:
		t.addNodes(1)
		t.command(&directory.SetNodeState{Nodes: []int{n.id}, State: directory.Leaving})
		t.Coverage["liars removed"]++
	}
	t.await("the end of a conviction", func() bool { return t.truth.verdicts.guilty[n.id] == nil })
	t.replayProofs()
}

func (t *prosecution) pardon(old *node) {
	t.require(t.submit(t.propose(&directory.Pardon{ID: old.id, Key: old.key, Cause: "bad memory"})) != "", "conviction: node %d was pardoned with its old key", old.id)
	saved := t.newest().Export()
	t.destroy(old.id)
	n := t.newNode(old.id, t.newKey())
	n.saved = saved
	n.start()
	t.command(&directory.Pardon{ID: n.id, Key: n.key, Cause: "bad memory"})
	t.Coverage["liars pardoned"]++
}

// replayProofs sends group 0 the proofs of all convictions again.
func (t *prosecution) replayProofs() {
	d := directory.Edit(plainRows{t.truth.ledger(0).own}, 0)
	for _, x := range t.truth.verdicts.records {
		f := control.Packet{Body: &control.Accuse{Proof: d.ProofOf(x.ID)}}.Frame(t.cluster())
		root := t.truth.dir.Groups[0].Seats.Members.Keys()
		for _, to := range root {
			t.net.send(root[0], to, f)
		}
		t.Coverage["old proofs replayed"]++
	}
}

// rotates: the liar asks for a new key, after its conviction or in a race with the proof.
func (t *prosecution) rotates() {
	x := t.lie()
	if t.oneIn(2) {
		t.awaitConviction(x)
	}
	x.nextKey = t.newKey()
	x.askForNewKey()
	t.await("a conviction or a new key", func() bool { return x.convicted() || x.escaped() })
	if x.escaped() {
		t.Coverage["rotations that came before the proof"]++
		t.await("the old key to stop", func() bool { return x.gone })
		return
	}
	t.sleep(second / 2)
	t.conclude(x.node)
}

// wipes: the liar deletes its disk, and asks to come back under a new key.
func (t *prosecution) wipes() {
	x := t.lie()
	t.awaitConviction(x)
	t.destroy(x.id)
	t.Coverage["liars that wiped their disks"]++
	x.nextKey = t.newKey()
	x.askForNewKey()
	t.sleep(second)
	t.conclude(x.node)
}

// fallsSilent: the liar is evicted, and answers again while it still has its seats.
func (t *prosecution) fallsSilent() {
	x := t.lie()
	t.intent = func(*directory.Snapshot) directory.Plan { return directory.Plan{} } // the planner is slow
	t.awaitConviction(x)
	t.hold(x.id)
	t.configure("evict-after", "1s")
	t.await("an eviction", func() bool { return t.truth.dir.Nodes[x.id].State == directory.Evicted })
	t.configure("evict-after", "1h")
	t.release()
	t.await("an answer to a probe", func() bool { n := t.truth.dir.Nodes[x.id]; return n.DownSince == 0 || len(n.Groups) == 0 || x.gone })
	t.intent = nil
	t.configure("max-txn-ops", "100")
	t.conclude(x.node)
}

// censors: group 0 orders no proof for a while, as under a lying primary, but it does order the liar's request for a new key.
func (t *prosecution) censors() {
	t.faults.active = false // a crash would make a member forget the proof
	t.sleep(3 * second)
	t.await("all nodes to run", func() bool {
		return !slices.ContainsFunc(t.nodes, func(n *node) bool { return n.core == nil && !n.gone })
	})
	holders := map[*node]bool{}
	t.net.drop = func(from, _ *node, f *wire.Frame) bool {
		if !carries(f, &control.Relay{}) || f.Group != 0 {
			return false
		}
		p, _ := control.Decode(f.Cluster, f) // a malformed one has no operation
		_, op := t.relayed(p)
		x, ok := op.(*control.Witness)
		if !ok || !slices.ContainsFunc(x.Statements, func(st control.Statement) bool { return st.Topic == control.TopicProof }) {
			return false
		}
		holders[from] = true
		from.trouble()
		return true
	}
	x := t.turn(t.pickLiar(), lapse, twoCheckpoints)
	t.await("two members to hold the proof", func() bool { return len(holders) >= 2 })
	x.nextKey = t.newKey()
	x.askForNewKey()
	t.await("a conviction, or a vote for the request", func() bool { return x.convicted() || len(t.truth.ledger(0).rotations()) > 0 || x.escaped() })
	if !x.convicted() {
		t.Coverage["rotations withheld"]++
	}
	t.sleep(second / 2)
	t.net.drop, t.faults.active = nil, true
	t.await("a conviction or a new key", func() bool { return x.convicted() || x.escaped() })
	t.require(!x.escaped(), "conviction: node %d has rotated its key while group 0 held a proof", x.id)
	t.conclude(x.node)
}

// slanders: the liar and whole groups accuse correct nodes.
func (t *prosecution) slanders() {
	n := t.pickLiar()
	n.liar = &liar{n: n}
	t.disturb()
	for range 4 {
		t.sleep(second + second/10) // for so long, group 0 ignores the sender of a false proof
		t.slander(n)
	}
	t.sleep(second + second/10)
	x := t.turn(n, "", twoCheckpoints)
	t.awaitConviction(x)
	t.conclude(n)
}

func (t *prosecution) publishesKeys() {
	t.settle()
	t.disturb()
	t.publishKeys()
	t.rotates()
}

// isDrained: the operators drain the liar, which ends nothing.
func (t *prosecution) isDrained() {
	t.configure(directory.RemoveLiarsName, "off")
	x := t.lie()
	t.awaitConviction(x)
	t.sleep(second)
	t.command(&directory.SetNodeState{Nodes: []int{x.id}, State: directory.Draining})
	t.await("a drain", func() bool { return len(t.truth.dir.Nodes[x.id].Groups) == 0 })
	t.Coverage["liars drained"]++
	t.configure(directory.RemoveLiarsName, "on")
	t.conclude(x.node)
}

// hasNoSpare: the liar keeps its seats until a node is added.
func (t *prosecution) hasNoSpare() {
	t.settle()
	drain := &directory.SetNodeState{State: directory.Draining}
	for _, n := range t.truth.dir.Nodes {
		if !n.Drained() && !slices.Contains(t.truth.dir.Groups[0].Seats.Nodes, n.ID) {
			drain.Nodes = append(drain.Nodes, n.ID)
		}
	}
	t.command(drain)
	t.settle()
	x := t.turn(t.nodes[pick(t.world, t.truth.dir.Groups[0].Seats.Nodes...)], "", twoCheckpoints)
	t.awaitConviction(x)
	t.sleep(second)
	t.require(len(t.seatsOf(x.id)) == len(t.truth.dir.LiveGroups()), "removal: node %d has lost a seat that nobody could take", x.id)
	t.addNodes(1)
	t.await("the new node to take the seats", func() bool { return len(t.truth.dir.Nodes[x.id].Groups) == 0 })
	t.Coverage["liars that waited for a spare"]++
	t.conclude(x.node)
}

func (t *prosecution) isFramed() {
	t.settle()
	if n := t.frame(); n != nil {
		t.await("a conviction", func() bool { return t.truth.verdicts.guilty[n.id] != nil })
		t.conclude(n)
	}
}

// runsBadBuild: node after node gets a build that diverges. They lose seats up to the limit.
func (t *prosecution) runsBadBuild() {
	t.addNodes(2)
	var all []*turncoat
	for i := range 3 {
		n := t.pickLiar()
		n.name = fmt.Sprint("bad build ", i)
		all = append(all, t.turn(n, lapse, pick(t.world, falseRoot, falseRoot, twoCheckpoints)))
		t.awaitConviction(all[i])
		t.awaitLastLie(all[i])
	}
	t.awaitRemovals()
	t.sleep(second)
	if t.truth.removedNodes() < len(all) {
		t.Coverage["removals held at the limit"]++
	}
	for _, x := range all {
		t.conclude(x.node)
		t.settle()
	}
}

// outlastsRecovery: a group loses its quorum, and the nodes rebuild it. The liar is among the lost members, or in group 0.
func (t *prosecution) outlastsRecovery() {
	t.faults.active = false // the group has no fault to spare
	t.configure(directory.RemoveLiarsName, "off")
	t.settle()
	t.addNodes(3)
	first, g := len(t.nodes)-3, t.truth.dir.LiveGroups()[1]
	t.await("the new nodes", func() bool {
		return !slices.ContainsFunc(t.truth.dir.Nodes[first:], func(n *directory.Node) bool { return !fit(t.truth.dir, n) })
	})
	outside := slices.IndexFunc(t.truth.dir.Nodes, func(n *directory.Node) bool {
		return fit(t.truth.dir, n) && !slices.Contains(t.truth.dir.Groups[0].Seats.Nodes, n.ID)
	})
	members := []int{first, first + 1, first + 2, outside}
	for !slices.Contains(t.truth.dir.Groups[g.ID].Seats.Nodes, first) { // the return of an evicted node voids a plan
		t.act(&directory.SetMembers{Group: g.ID, Nodes: members})
		t.intent = nil
		t.settle()
	}
	t.sleep(2 * second)
	t.await("the new members to hold the state", t.caughtUp())
	root := t.truth.dir.Groups[0].Seats.Nodes
	x := t.turn(t.nodes[pick(t.world, root[3], first)], lapse, twoCheckpoints)
	t.awaitConviction(x)
	t.destroy(first)
	t.destroy(first + 1)
	terms := directory.Replacement{Group: g.ID, Survivors: members[2:], Members: append(slices.Clone(root[:3]), x.id)}
	c := &directory.Recover{Groups: []directory.Replacement{terms}, Concessions: directory.Concessions{Destroyed: members[:2]}}
	t.require(t.submit(t.propose(c)) != "", "conviction: node %d gets a seat in a rebuilt group", x.id)
	c.Groups[0].Members[3] = outside
	t.command(c)
	t.await("the successor", func() bool { return len(t.truth.dir.Recoveries) == 0 && !t.truth.dir.Recovering() })
	t.Coverage["groups rebuilt beside a conviction"]++
	t.configure(directory.RemoveLiarsName, "on")
	t.faults.active = true
	t.conclude(x.node)
}
