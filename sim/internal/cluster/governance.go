package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// governanceSteps are the steps at which the governance campaign crashes nodes.
var governanceSteps = []string{"directory founded", "proposal executed", "policy applied", "key retired", "step named", "step dropped",
	"learner copying", "learner ready", "epoch closed", "epoch entered", "seat taken", "step recorded", "node removed", "store removed", "log truncated"}

var firstFour = []int{0, 1, 2, 3}

// governance changes the operators, clients, keys and size of one group under random faults.
func governance(w *world) {
	w.skipDraw(2)
	w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1, skew: pick[millis](w, 0, 50, 400)})
	if w.unscripted || w.oneIn(2) {
		w.corrupt(w.random.IntN(4))
	}
	w.startFaults(governanceSteps)
	c := w.user(w.truth.spaces[0])
	c.watch()
	c.do(increment, longRow, mixed)
	c.run(mixed, 20, 400)
	if w.oneIn(3) {
		w.replaceDirectly(w.expendable())
	}
	w.settle()
	if w.oneIn(3) {
		w.changeOperators()
	} else if w.oneIn(3) {
		w.replaceFounder()
	}
	switch w.faults.aim {
	case "directory founded", "proposal executed", "policy applied":
		w.changeClients()
		w.changeKey()
	case "key retired", "log truncated":
		w.changeKey()
		w.changeKey()
	case "step dropped":
		w.addNodes(1)
		w.command(&directory.Resize{Size: 5})
		w.await("a step", func() bool { g := w.truth.dir.Groups[0]; return g.Resizing() || len(g.Seats.Nodes) == 5 })
		w.command(&directory.Resize{Size: 4})
	default:
		w.growAndShrink(pick(w, 5, 7))
	}
	w.settle()
}

// expendable returns a node that can lose its disk without exceeding f faults.
func (w *world) expendable() int {
	if id := slices.IndexFunc(w.nodes, func(n *node) bool { return n.liar != nil }); id >= 0 {
		return id
	}
	return w.random.IntN(len(w.nodes))
}

func (w *world) changeKey() {
	w.await("correct nodes to catch up", func() bool { return !slices.ContainsFunc(w.nodes, w.lags) })
	if n := pick(w, w.nodes...); n.liar == nil && w.oneIn(2) {
		w.rotate(n.id)
	} else {
		w.wipe(w.expendable())
	}
	w.settle()
}

func (w *world) growAndShrink(size int) {
	w.addNodes(size - 4)
	w.await("the new nodes to show their version", func() bool {
		return !slices.ContainsFunc(w.truth.dir.Nodes, func(n *directory.Node) bool { return !w.truth.dir.Supports(n) })
	})
	if size == 7 {
		w.Coverage["resizes 4-7-4"]++
	}
	for _, c := range []*directory.Resize{{Size: size}, {Size: 4, Remove: w.random.Perm(size)[:w.random.IntN(size-3)]}} {
		w.command(c)
		w.settle()
		w.require(len(w.truth.dir.Groups[0].Seats.Nodes) == c.Size, "governance: the group has not reached size %d", c.Size)
	}
}

// changeOperators raises the threshold to two, and tries to get around it.
func (w *world) changeOperators() {
	w.command(&directory.ChangeOperators{Add: []directory.Operator{{Key: w.operators[1].Public()}, {Key: w.operators[2].Public()}}, Threshold: 2})
	refused := w.propose(&directory.Resize{Size: 20})
	w.require(w.submit(refused) != "", "governance: a group may outgrow the cluster")
	w.require(refused.Check(w.cluster(), w.truth.dir.Head, startWall, idealsig.Verifier{}) != nil, "governance: a refused proposal can be replayed")
	p := w.propose(&directory.ChangeOperators{Threshold: 1})
	switch p.Signatures = p.Signatures[:1]; w.random.IntN(4) {
	case 0:
		p.Signatures = append(p.Signatures, p.Signatures[0])
	case 1:
		p.Sign(w.newKey())
	case 2:
		p.Expires = startWall - w.first.Config.Params.TimeBound - 1 // a primary may date its batch back by the bound
		p.Sign(w.operators[0])
		p.Sign(w.operators[1])
	}
	w.require(w.submit(p) != "" && w.truth.dir.Head.Threshold == 2, "governance: an invalid proposal took effect")
	next := w.truth.dir.Groups[0].Seats.Members.Replace(0, identity(0, w.newKey().Key).Node)
	w.require(placement.ParseResult(w.order(placement.Sign(w.cluster(), next, w.operators[0], nil))) != nil, "governance: one operator replaced a node at threshold 2")
}

// changeClients takes a busy client from no rights to reading, writing and revocation.
func (w *world) changeClients() {
	c := w.newClient(w.truth.spaces[0], w.newKey())
	c.begin(readAll)
	w.command(&directory.PutClient{Client: directory.Client{Key: c.key, Keyspaces: []string{"other"}}})
	w.command(&directory.PutClient{Client: directory.Client{Key: c.key}})
	w.await("a new client's read", c.idle)
	c.begin(increment)
	w.configure("max-request-bytes", "1KiB")
	w.command(&directory.PutClient{Client: directory.Client{Key: c.key, Rights: directory.AdminAt(w.truth.dir.Protocol())}})
	w.await("a new client's write", c.idle)
	c.do(longRow)
	c.run(mixed, 20, 20)
	w.command(&directory.RevokeClient{Key: c.key})
	w.await("the revocation", func() bool { return w.confirmedPolicy(w.truth.dir.Owner(c.space.name)) == w.truth.dir.Policy.Number })
	read, write := c.begin(readAll), c.begin(increment)
	w.sleep(second / 2)
	w.require(!read.done && write.executed == nil, "policy: a revoked client was served")
	c.close()
}
