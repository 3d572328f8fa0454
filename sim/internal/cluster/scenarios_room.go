package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// roomCoverage is what a campaign of changesOnSmallDisks must reach.
var roomCoverage = []string{"drains that waited", "removals that waited", "resizes that waited", "moves that waited", "repairs that waited",
	"changes that fitted", "disks enlarged", "changes undone", "disk liars removed", "disks that a lie has filled", "keyspaces moved"}

// What a node says of its room instead of the truth.
const (
	claimsNoRoom    = "full"
	claimsLittle    = "tight"
	claimsAmpleRoom = "empty"
)

// cramped is a cluster whose disks have little more room than they use.
type cramped struct {
	*world
	users   []*client
	liar    *node // nil, or the one that lies about its disk
	mayLose bool  // a node may still fail for good
}

// changesOnSmallDisks drains and removes nodes, resizes groups and moves keyspaces, while clients write. No disk
// may fill. A change must finish or say which disks are too small, and must finish once they have grown by that much.
func changesOnSmallDisks(w *world) { w.cramp().changeAtRandom() }

// cramp founds the cluster and fills its keyspaces.
func (w *world) cramp() *cramped {
	t, s := &cramped{world: w}, twoSets()
	t.mayLose, s.keyspaces = w.oneIn(4), len(s.groups)
	if t.mayLose {
		s.settings = append(s.settings, "probe-interval", "10s")
	}
	w.exactDisks = true
	w.found(s)
	for _, k := range w.truth.spaces {
		t.users = append(t.users, w.user(k))
		t.users[len(t.users)-1].fill(numbered, int(w.between(1, 4)), int(w.between(2<<10, 5<<10)))
	}
	w.await("the first reports", func() bool { return w.truth.dir.Balance != nil && w.truth.settled })
	for _, n := range w.nodes {
		n.disk = max(n.stored(), 16<<10) * 100 / pick[int64](w, 20, 40, 50, 60, 70, 75)
	}
	if !t.mayLose && w.oneIn(3) {
		t.liar = pick(w, w.nodes...)
		t.liar.diskClaim = pick(w, claimsNoRoom, claimsLittle, claimsAmpleRoom)
	}
	t.write()
	w.await("the sizes of the disks", func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *node) bool { return w.truth.dir.Capacity(n.id).Disk.Bytes == 0 })
	})
	return t
}

func (t *cramped) changeAtRandom() {
	for range 2 {
		kind := pick(t.world, t.drain, t.remove, t.resize, t.moveKeyspace)()
		t.write()
		if t.oneIn(3) { // the next change overlaps with this one
			continue
		}
		if t.awaitRest(); t.pending() {
			t.Coverage[kind+" that waited"]++
		} else {
			t.Coverage["changes that fitted"]++
		}
		if t.pending() && t.oneIn(3) {
			t.undo()
		}
	}
	t.dismissLiar()
	t.enlargeUntilDone()
	for _, n := range t.nodes {
		if t.truth.dir.Nodes[n.id].State == directory.Removed {
			t.destroy(n.id)
		}
	}
}

// write requires that every keyspace takes a write.
func (t *cramped) write() {
	var all []*operation
	for _, c := range t.users {
		all = append(all, c.begin(increment))
	}
	t.await("the writes", func() bool { return !slices.ContainsFunc(all, func(o *operation) bool { return !o.done }) })
	t.require(!slices.ContainsFunc(all, func(o *operation) bool { return o.refused }), "room: a write was refused, because copies have filled disks")
}

// spareNodes returns some active nodes without which the groups can still have their size. It may return none.
func (t *cramped) spareNodes() (ids []int) {
	s := t.truth.dir
	for _, id := range t.random.Perm(len(s.Nodes)) {
		if s.Nodes[id].State == directory.Active {
			ids = append(ids, id)
		}
	}
	return ids[:min(len(ids)-s.Head.GroupSize, int(t.between(1, 4)))]
}

func (t *cramped) drain() string {
	if ids := t.spareNodes(); len(ids) > 0 {
		t.command(&directory.SetNodeState{Nodes: ids, State: directory.Draining})
	}
	return "drains"
}

func (t *cramped) remove() string {
	ids, kind := t.spareNodes(), "removals"
	if len(ids) == 0 {
		return kind
	}
	if t.mayLose {
		t.mayLose, kind = false, "repairs"
		t.destroy(ids[0])
		t.await("a node to count as down", func() bool { return t.truth.dir.Nodes[ids[0]].DownSince != 0 })
	}
	t.command(&directory.SetNodeState{Nodes: ids, State: directory.Leaving})
	return kind
}

func (t *cramped) resize() string {
	t.command(&directory.Resize{Size: int(t.between(4, int64(min(t.truth.dir.Head.Census.Active, 7))))})
	return "resizes"
}

// moveKeyspace tries a few moves. The directory refuses those whose groups are busy.
func (t *cramped) moveKeyspace() string {
	target := pick(t.world, t.truth.dir.LiveGroups()...).ID
	for range 3 {
		t.submit(t.propose(&directory.MoveKeyspace{Keyspace: pick(t.world, t.truth.spaces...).name, Target: target}))
		t.sleep(t.between(0, 2*second))
	}
	return "moves"
}

// undo takes back what waits, as `tagma status` advises.
func (t *cramped) undo() {
	t.Coverage["changes undone"]++
	for _, x := range t.truth.dir.Waiting.Moves {
		t.submit(t.propose(&directory.MoveKeyspace{Keyspace: x.Keyspace, Target: t.truth.dir.Owner(x.Keyspace).ID}))
	}
	for _, n := range t.truth.dir.Nodes {
		if n.State == directory.Draining {
			t.command(&directory.SetNodeState{Nodes: []int{n.ID}, State: directory.Active})
		}
	}
}

// pending reports whether some command has yet to take its full effect.
func (t *cramped) pending() bool {
	s := t.truth.dir
	return len(s.Waiting.Moves) > 0 || slices.ContainsFunc(s.LiveGroups(), func(g *directory.Group) bool {
		return g.Merging || len(g.Seats.Nodes) != s.Head.GroupSize || slices.ContainsFunc(g.Seats.Nodes, func(id int) bool { return s.Nodes[id].State != directory.Active })
	})
}

// awaitRest waits until nothing is copied, and the directory says why if a change is not complete.
// A liar that claims ample room may fill its own disk, which no directory can know. Writes must work beside it.
func (t *cramped) awaitRest() {
	liarIsFull := func() bool { return t.liar != nil && t.liar.diskClaim == claimsAmpleRoom && t.liar.full }
	for {
		t.within(600*second, "changes to finish, or to say what they lack", func() bool {
			s := t.truth.dir
			changing := slices.ContainsFunc(s.LiveGroups(), func(g *directory.Group) bool { return g.Busy() || g.Resizing() })
			return liarIsFull() || !changing && s.Balance.State.Finding != directory.Waiting && t.pending() == (len(s.Waiting.Shortages) > 0)
		})
		full := liarIsFull()
		if t.write(); !full {
			return
		}
		t.Coverage["disks that a lie has filled"]++
		t.liar.disk = 2 * max(t.liar.disk, t.liar.stored())
		t.liar.setFull(false)
	}
}

// dismissLiar removes the liar while it goes on lying. If the groups need it, it stops lying instead, unless
// it claims ample room: that holds up nothing, and the copies that it has attracted may fill its own disk.
func (t *cramped) dismissLiar() {
	s := t.truth.dir
	switch {
	case t.liar == nil, s.Nodes[t.liar.id].State == directory.Removed:
	case s.Nodes[t.liar.id].State != directory.Active || s.Head.Census.Active > s.Head.GroupSize:
		t.Coverage["disk liars removed"]++
		t.command(&directory.SetNodeState{Nodes: []int{t.liar.id}, State: directory.Leaving})
	case t.liar.diskClaim != claimsAmpleRoom:
		t.liar.disk = max(t.liar.disk, 2*t.liar.stored())
		t.liar.diskClaim, t.liar = "", nil
	}
}

// enlargeUntilDone adds to each disk what it is said to lack. A node declares a new size at most once a minute.
func (t *cramped) enlargeUntilDone() {
	for round := 0; ; round++ {
		if t.awaitRest(); !t.pending() {
			return
		}
		t.require(round < 8, "room: changes still wait after disks were enlarged: %v", t.truth.dir.Waiting.Shortages)
		t.Coverage["disks enlarged"]++
		for _, x := range t.truth.dir.Waiting.Shortages {
			t.logf("node %d lacks %d bytes", x.Node, x.Bytes)
			t.nodes[x.Node].disk += x.Bytes
		}
		t.runUntil(80*second, func() bool { return !t.pending() })
	}
}

// stored returns the bytes of the keyspaces of a node's groups. A copy counts in full as soon as it begins.
func (n *node) stored() (bytes int64) {
	for _, r := range n.open {
		bytes += n.w.truth.ledger(r.id).stored()
	}
	return bytes
}

func (l *ledger) stored() int64 {
	if l.bytesAt != len(l.slots) {
		l.bytes, l.bytesAt = 0, len(l.slots)
		for _, k := range l.w.truth.spaces {
			l.bytes += l.bytesOf(k)
		}
	}
	return l.bytes
}

// exactRoom is node.room for a disk with so many free bytes, if the planner is to know its true size.
func (n *node) exactRoom(free int64) int64 {
	switch n.diskClaim {
	case claimsNoRoom:
		return 0
	case claimsLittle:
		return n.stored()/5 + 1
	case claimsAmpleRoom:
		return 1 << 30
	}
	n.w.require(free > 0, "room: copies have filled the disk of node %d", n.id)
	return free
}
