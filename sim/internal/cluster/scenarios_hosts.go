package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
)

// hostCount is one more than groups of four need.
const hostCount = 5

// hostCoverage is what a campaign of sharedHosts must reach.
var hostCoverage = []string{"crowded groups spread", "hosts that lie", "hosts evicted", "drains during an eviction", "new hosts refused",
	"unscripted liars", "partitions", "full disks"}

// sharedHosts has six to eight nodes on five hosts. A member of group 0 keeps asking for another host. In some runs the groups
// start crowded, and must spread. Then one host, whose nodes may lie, is lost while another node is drained, and returns.
//
// To be cheap, only the runs that start crowded rebalance, which adds groups. Repairs follow the rule in all.
func sharedHosts(w *world) {
	crowded := w.oneIn(4)
	w.foundOnHosts(crowded)
	c := w.user(w.truth.spaces[0])
	c.do(increment, longRow)
	w.askForAnotherHost(w.nodes[pick(w, firstFour...)])
	w.Coverage["new hosts refused"]++
	w.startFaults([]string{"epoch closed", "epoch entered", "state installed"})
	if crowded {
		w.configure("rebalance", "on")
		w.awaitHostSpread()
		w.Coverage["crowded groups spread"]++
	}
	w.loseHost(c, w.hosts[w.random.IntN(len(w.hosts))])
	w.awaitHostSpread()
	c.do(increment, readAll)
}

// foundOnHosts starts two groups. Unless they are to be crowded, each has its members on different hosts.
func (w *world) foundOnHosts(crowded bool) {
	s := setup{nodes: 6 + w.random.IntN(3), keyspaces: 1,
		settings: []string{"probe-interval", "1h", "evict-after", "5s", "move-page-bytes", "8KiB"}}
	w.skipDraw(4)
	if crowded {
		s.nodes = 6
	}
	for id := range s.nodes {
		w.hosts = append(w.hosts, id%hostCount)
	}
	var second []int
	for _, host := range w.random.Perm(hostCount)[:len(firstFour)] {
		second = append(second, pick(w, w.nodesOn(host)...))
	}
	if crowded { // nodes 0 and 5 share a host, so this puts two members of group 0 there
		other := 1 + w.random.IntN(3)
		w.hosts[other], w.hosts[5] = w.hosts[5], w.hosts[other]
	}
	s.groups = [][]int{firstFour, second}
	w.found(s)
}

func (w *world) nodesOn(host int) (ids []int) {
	for id, at := range w.hosts {
		if at == host {
			ids = append(ids, id)
		}
	}
	return ids
}

// askForAnotherHost has a node ask for a new key with another address, a few times and while it is a member of group 0.
func (w *world) askForAnotherHost(n *node) {
	key, moved := w.newKey(), n.identity().Node
	moved.Key, moved.Address = key.Public(), pick(w, "elsewhere:1", ":1", w.nodes[slices.IndexFunc(w.hosts, func(h int) bool { return h != w.hosts[n.id] })].identity().Address)
	ask := func() {
		root := w.truth.dir.Groups[0]
		if seat := root.Seats.Of(n.key); seat >= 0 && !n.gone {
			w.relay(n.key, root, placement.Sign(w.cluster(), root.Seats.Members.Replace(seat, moved), n.signer(), key))
		}
	}
	for _, delay := range []millis{0, second, 2 * second, w.between(2*second, 10*second)} {
		w.after(delay, ask)
	}
}

// loseHost keeps the nodes of a host down until others have their seats. The cluster must serve meanwhile.
func (w *world) loseHost(c *client, host int) {
	lost := w.nodesOn(host)
	if w.oneIn(2) {
		for _, id := range lost {
			w.corrupt(id)
		}
		w.Coverage["hosts that lie"]++
		c.do(increment, mixed, readAll)
	}
	w.configure("probe-interval", "1s")
	w.hold(lost...)
	c.do(increment, readAll)
	if other := w.hosts[len(w.hosts)-1]; other != host && len(w.nodesOn(other)) > 1 && w.oneIn(2) { // so that its host keeps a node
		w.sleep(w.between(0, 8*second))
		w.command(&directory.SetNodeState{Nodes: []int{pick(w, w.nodesOn(other)...)}, State: directory.Draining})
		w.Coverage["drains during an eviction"]++
	}
	w.await("the host to be rebuilt", func() bool {
		return !slices.ContainsFunc(lost, func(id int) bool { return len(w.truth.dir.Nodes[id].Groups) > 0 })
	})
	w.Coverage["hosts evicted"]++
	w.faults.active = false
	w.release()
	w.await("all correct nodes to be up", func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *node) bool { return !n.lies() && w.truth.dir.Nodes[n.id].DownSince != 0 })
	})
	w.configure("probe-interval", "1h")
}

func (w *world) awaitHostSpread() {
	crowded := func(g *directory.Group) bool {
		return slices.ContainsFunc(g.Seats.Nodes, func(id int) bool { return w.sharingHost(id, g.Seats.Nodes) > g.Seats.Size().F() })
	}
	w.await("at most f members of each group on a host", func() bool { return w.truth.settled && !slices.ContainsFunc(w.truth.dir.LiveGroups(), crowded) })
}

// sharingHost counts the nodes that really are on the host of one.
func (w *world) sharingHost(id int, nodes []int) (count int) {
	for _, other := range nodes {
		if w.hosts[other] == w.hosts[id] {
			count++
		}
	}
	return count
}

// checkHosts requires of a new directory that no node has changed its address, and that no step
// has put more members on a host than f, or than the planner had to.
func (w *world) checkHosts(old, now *directory.Snapshot) {
	if w.hosts == nil {
		return
	}
	for _, n := range now.Nodes {
		w.require(n.Address == w.founding.Nodes[n.ID].Address, "hosts: node %d has moved itself to %q", n.ID, n.Address)
	}
	for _, g := range now.LiveGroups() {
		was := old.Group(g.ID)
		if was == nil || !g.Orders.Step.Pending() || g.Orders.Step.Number == was.Orders.Step.Number {
			continue
		}
		next := g.Orders.Step.Next.Nodes
		for _, id := range next {
			allowed := max(g.Seats.Size().F(), w.sharingHost(id, g.Seats.Nodes), w.sharingHost(id, g.Want))
			w.require(w.sharingHost(id, next) <= allowed, "hosts: a step takes group %d from %v to %v", g.ID, g.Seats.Nodes, next)
		}
	}
}

// checkPlannedHosts requires that a plan takes a host above f members only if no other host can take the seat.
func (w *world) checkPlannedHosts(s *directory.Snapshot, p directory.Plan) {
	if w.hosts == nil {
		return
	}
	for _, action := range p {
		var before, after []int
		switch a := action.(type) {
		case *directory.CreateGroup:
			after = a.Nodes
		case *directory.SetMembers:
			before, after = s.Group(a.Group).Seats.Nodes, a.Nodes
		}
		crowds := func(id int) bool { return w.sharingHost(id, after) > max(1, w.sharingHost(id, before)) }
		spare := func(n *directory.Node) bool {
			return fit(s, n) && s.Capacity(n.ID).Disk.Level < directory.Tight && w.sharingHost(n.ID, after) == 0
		}
		w.require(!slices.ContainsFunc(after, crowds) || !slices.ContainsFunc(s.Nodes, spare), "hosts: a plan takes a group from %v to %v, on the hosts %v", before, after, w.hosts)
	}
}
