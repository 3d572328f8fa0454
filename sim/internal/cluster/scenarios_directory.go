package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// clientAddBytes bounds what any node receives because a client is added, consensus included.
const clientAddBytes = 20_000

// newClientCost starts a cluster with the planner's layout, and measures the cost of a new client.
func newClientCost(w *world, nodes int) {
	w.oldTools = false
	w.found(setup{nodes: nodes, large: true, keyspaces: 4, settings: []string{"rebalance", "on", "probe-interval", "1h", "evict-after", "1s"}})
	w.configure("max-txn-ops", "100")
	w.await("the first directory", func() bool { return w.nodes[0].version == w.truth.dir.Version })
	w.shared = w.nodes[0].core.Directory().Clone()
	w.release()
	w.catchUp()
	w.measureClientAdd()
}

// largeCluster goes on with a liar in group 0, through writes, a new client, a join and a failure.
func largeCluster(w *world, nodes int) {
	newClientCost(w, nodes)
	w.nodes[1].liar = &liar{n: w.nodes[1]}
	for _, k := range w.truth.spaces {
		w.user(k).run(mixed, 60, 500)
	}
	c := w.newClient(w.truth.spaces[0], w.newKey())
	w.command(&directory.PutClient{Client: directory.Client{Key: c.key, Rights: directory.Write}})
	c.do(increment)
	w.addNodes(1)
	w.await("the new node's seats", func() bool { return len(w.truth.dir.Nodes[nodes].Groups) > 0 })
	w.settle()

	w.configure("probe-interval", "200ms")
	victim := w.strangerTo(1)
	w.destroy(victim)
	w.await("the replacement of a failed node", func() bool { return len(w.truth.dir.Nodes[victim].Groups) == 0 })
	w.Coverage["directory versions"], w.Coverage["simulated seconds"] = int(w.truth.dir.Version), int(w.now/second)
}

// catchUp waits until all nodes are current, and then until they have fallen silent.
func (w *world) catchUp() {
	w.await("all nodes to catch up", w.caughtUp())
	w.await("silence", func() bool { return w.now > w.net.lastSent+2*second })
}

// caughtUp returns a test of whether no node lags. It starts with the last one that did.
func (w *world) caughtUp() func() bool {
	last := 0
	return func() bool {
		if !w.lags(w.nodes[last]) {
			at := slices.IndexFunc(w.nodes, w.lags)
			last = max(at, 0)
			return at < 0
		}
		return false
	}
}

// strangerTo returns a node that shares no group with another, and is not in group 0.
func (w *world) strangerTo(id int) int {
	dir := w.truth.dir
	at := slices.IndexFunc(dir.Nodes, func(n *directory.Node) bool {
		return !slices.ContainsFunc(n.Groups, func(g uint64) bool { return g == 0 || slices.Contains(dir.Nodes[id].Groups, g) })
	})
	w.require(at >= 0, "usage: the cluster needs more nodes")
	return at
}

// measureClientAdd counts every frame that nodes receive until all groups have a new client.
func (w *world) measureClientAdd() {
	before, received := w.truth.dir, make([]int, len(w.nodes))
	w.net.drop = func(_, to *node, f *wire.Frame) bool {
		if to != nil {
			received[to.id] += len(f.Raw())
		}
		return false
	}
	w.command(&directory.PutClient{Client: directory.Client{Key: w.newKey().Key, Name: "billing", Rights: directory.Write}})
	w.catchUp()
	w.net.drop = nil
	for _, g := range w.truth.dir.LiveGroups()[1:] {
		w.require(g == before.Group(g.ID), "cost: a new client has changed the row of group %d", g.ID)
	}
	for _, id := range before.Groups[0].Seats.Nodes {
		w.Coverage["client add: most bytes in group 0"] = max(w.Coverage["client add: most bytes in group 0"], received[id])
	}
	slices.Sort(received)
	most := received[len(received)-1]
	w.Coverage["client add: median bytes"], w.Coverage["client add: most bytes"] = received[len(received)/2], most
	w.require(most <= clientAddBytes, "cost: a node has received %d bytes for a new client", most)
}

// oldTools: operators whose tools read only the directory see every group confirm a revocation.
func oldTools(w *world) {
	w.found(overlapping())
	w.oldTools = false
	w.configure("max-txn-ops", "100")
	w.oldTools = true
	w.changeClients()
}

// endlessDownload: a liar that keeps sending full pages does not hold up a node's directory.
func endlessDownload(w *world) {
	w.found(setup{nodes: 6, groups: [][]int{firstFour}, settings: []string{"probe-interval", "1h"}})
	w.configure("max-txn-ops", "100")
	w.sleep(second)
	faulty, victim := w.nodes[4], w.nodes[5]
	page := &control.DirectoryPage{Update: directory.Update{More: true, Rows: []directory.Row{{Key: "x", Value: make([]byte, 512<<10)}}}}
	w.net.drop = func(from, to *node, f *wire.Frame) bool {
		p, _ := control.Decode(f.Cluster, f)
		_, asks := p.Body.(*control.GetDirectory)
		if asks = asks && from == victim && to == faulty; asks {
			w.Coverage["endless pages"]++
			w.after(300, func() {
				w.net.send(faulty.key, victim.key, control.Packet{Nonce: p.Nonce, Body: page}.Frame(f.Cluster))
			})
		}
		return asks
	}
	w.net.send(faulty.key, victim.key, control.Packet{Body: &control.Hello{Version: 1 << 40}}.Frame(w.cluster()))
	w.await("the false download", func() bool { return w.Coverage["endless pages"] > 0 })
	w.configure("max-txn-ops", "101")
	w.within(second, "the directory to pass an endless download", func() bool { return !w.lags(victim) })
}
