package cluster

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// upgradeSteps are the steps at which the upgrades campaign crashes nodes.
var upgradeSteps = []string{"upgrade started", "data marked", "support recorded", "version activated", "version applied"}

// previousVersion is the one from which the scenarios upgrade under faults. They test the steps of an
// upgrade, and nothing that this version does differently.
const previousVersion = protocol.Newest - 1

// newestBuild is what every simulated node that is not outdated can be upgraded to.
var newestBuild = upgradeTo(protocol.Newest)

func upgradeTo(version int) protocol.Upgrade {
	return protocol.Upgrade{Version: version, Fingerprint: wire.Digest{byte(version)}}
}

// build models the release that a node runs, and its FORMAT file.
type build struct {
	name     string // empty: the one that all have at first
	outdated bool   // it stands for a release that lacks the version of the upgrade
	marked   int    // releases that lack this version refuse its data

	program       protocol.MachineRange // of a custom machine
	markedMachine int                   // like marked
	mayRefuse     bool                  // the scenario has given it a program that may lack a version that it needs
	refused       bool                  // it has stopped for that, and stays down until it gets another
}

// vitals is multihost.Options.Vitals.
func (n *node) vitals() *control.Vitals { return &control.Vitals{Build: cmp.Or(n.name, "first build")} }

// require is multihost.Options.Require.
func (n *node) require(u protocol.Upgrade) bool {
	if n.outdated || n.full || u.Fingerprint != upgradeTo(u.Version).Fingerprint || u.Machine != 0 && !n.program.Has(u.Machine) {
		return false
	}
	if !n.isMarked(u) {
		n.mark(u)
		n.w.reach("data marked", n, 0)
	}
	return true
}

func (b *build) isMarked(u protocol.Upgrade) bool {
	return b.marked >= u.Version && b.markedMachine >= u.Machine
}

func (b *build) mark(u protocol.Upgrade) {
	b.marked, b.markedMachine = max(b.marked, u.Version), max(b.markedMachine, u.Machine)
}

// upgrades takes several groups to the newest version while keyspaces move, nodes join and some nodes get the
// new release late. The genesis is of protocol 2, 3 or 4, so groups that are created before the upgrade start at that version.
func upgrades(w *world) {
	s := setup{nodes: 6 + w.random.IntN(3), groups: [][]int{firstFour}, keyspaces: 2, version: pick(w, protocol.V2, protocol.V2, protocol.V3, protocol.V4), skew: pick[millis](w, 0, 50, 400)}
	for range 1 + w.random.IntN(2) {
		s.groups = append(s.groups, w.random.Perm(s.nodes)[:4])
	}
	w.found(s)
	w.upgradeCalmly(previousVersion)
	w.Coverage[fmt.Sprint("founded at ", s.version)]++
	if w.unscripted || w.oneIn(2) {
		w.corrupt(w.random.IntN(s.nodes))
	}
	late := w.nodes[4+w.random.IntN(s.nodes-4)]
	late.outdated = true
	w.after(w.between(0, 4*second), func() { late.outdated = false })
	w.startFaults(upgradeSteps)
	k := pick(w, w.truth.spaces...)
	w.user(k).watch()
	w.user(k).do(increment, longRow, mixed)
	w.user(k).run(mixed, 25, 200)
	if w.oneIn(2) {
		w.replaceFounder()
	}
	target := (k.owner.id + 1) % uint64(len(s.groups))
	if w.oneIn(2) {
		w.move(k, target)
		w.startUpgrade()
	} else {
		w.startUpgrade()
		w.sleep(w.between(0, second))
		w.move(k, target)
	}
	if w.oneIn(2) {
		w.addNodes(1)
		w.configure("rebalance", "on")
	}
	w.awaitUpgrade()
	w.settle()
}

// oldGenesis: a cluster was founded at protocol 2, and upgraded. A new group starts at the version in force if that has
// protocol.OriginVersions, and otherwise at 2. It must reach the cluster's policy, take a keyspace, replace a
// member by one that knows only the genesis, and restart.
func oldGenesis(w *world, inForce int) {
	s := overlapping()
	s.version = protocol.V2
	w.found(s)
	w.upgradeCalmly(inForce)
	k := w.truth.spaces[0]
	c := w.user(k)
	c.do(increment, longRow, leasing)
	w.startFaults([]string{"group created", "version applied", "epoch entered", "state installed"})
	c.run(mixed, 20, 200)
	w.act(&directory.CreateGroup{Nodes: []int{2, 3, 4, 5}})
	w.settle()
	w.move(k, 2)
	w.settle()
	w.wipe(5)
	w.settle()
	w.hold(2, 3, 4, 5)
	w.release()
	w.user(k).do(increment, readAll)
	version := w.truth.ledger(2).state().Policy.Protocol
	w.require(k.owner.id == 2 && version == inForce, "upgrade: the keyspace is in group %d, and the new group at version %d", k.owner.id, version)
	first := w.truth.dir.Group(2).Origin.FirstProtocol(s.version, 2)
	w.require((first == inForce) == protocol.Has(inForce, protocol.OriginVersions), "upgrade: the new group has started at version %d", first)
}

// upgradeCalmly gives a cluster that has just been founded the past of one with an old genesis.
func (w *world) upgradeCalmly(version int) {
	w.startUpgradeTo(version)
	w.awaitVersion(version)
}

// replaceFounder hands the cluster to two other operators, who must sign together.
func (w *world) replaceFounder() {
	founder, others := w.operators[0], w.operators[1:]
	w.command(&directory.ChangeOperators{Threshold: 2, Add: []directory.Operator{{Key: others[0].Public()}, {Key: others[1].Public()}}})
	w.admin.close()
	w.admin = w.newClient(w.admin.space, w.requestKey(others[0]))
	w.clients = slices.Insert(w.clients[:len(w.clients)-1], 0, w.admin) // finish expects it first
	w.command(&directory.ChangeOperators{Threshold: 2, Remove: []directory.Operator{{Key: founder.Public()}}})
	w.operators = append(slices.Clone(others), founder)
	w.Coverage["operators removed"]++
}

// consented returns an Enable to which every member of group 0 has consented.
func (w *world) consented(p *directory.Proposal) *control.Enable {
	x, seats := &control.Enable{Proposal: *p}, w.truth.dir.Groups[0].Seats
	g := protocol.Group{Cluster: w.cluster(), Epoch: seats.Members.Epoch}
	for _, id := range seats.Nodes {
		w.nodes[id].mark(x.Upgrade().Upgrade)
		x.Consents = append(x.Consents, g.Consent(x.Upgrade().Upgrade, w.nodes[id].signer()))
	}
	return x
}

// refusalOf orders an operation in group 0, and returns why it was refused.
func (w *world) refusalOf(op control.Op) string {
	var r control.Result
	w.check(codec.Decode(w.order(control.EncodeOp(0, op)), &r))
	return r.Refusal
}

func (w *world) startUpgrade() { w.startUpgradeTo(protocol.Newest) }

func (w *world) startUpgradeTo(version int) {
	refusal := w.refusalOf(w.consented(w.propose(&directory.Upgrade{Upgrade: upgradeTo(version)})))
	w.require(refusal == "", "governance: a valid upgrade was refused: %s", refusal)
}

func (w *world) awaitUpgrade() { w.awaitVersion(protocol.Newest) }

func (w *world) awaitVersion(version int) {
	w.awaitPolicies(func(p *directory.Policy) bool { return p.Protocol == version })
}

// awaitPolicies replaces a liar that holds an upgrade up, as operators would.
func (w *world) awaitPolicies(upgraded func(*directory.Policy) bool) {
	done := func() bool {
		return !slices.ContainsFunc(w.truth.dir.LiveGroups(), func(g *directory.Group) bool {
			return !upgraded(w.truth.ledger(g.ID).state().Policy)
		})
	}
	if !w.runUntil(5*second, done) {
		for _, id := range w.truth.dir.UpgradeBlockers() {
			if w.nodes[id].liar != nil {
				w.wipe(id)
			}
		}
	}
	w.await("every group to run the new version", done)
}

// checkUpgrade checks what a new version of the directory says about an upgrade.
func (t *truth) checkUpgrade(n *node, old *directory.Snapshot) {
	w, dir := t.w, t.dir
	if dir.Upgrade == nil {
		return
	}
	started := old.Upgrade == nil || old.Upgrade.Upgrade != dir.Upgrade.Upgrade
	if started {
		w.reach("upgrade started", n, 0)
	}
	for _, x := range dir.Nodes {
		was := old.Node(x.ID)
		if dir.Supports(x) && (started || was == nil || !old.Supports(was)) {
			w.requireMarked(x.Identity, "is recorded as supporting the upgrade")
			w.reach("support recorded", n, 0)
		}
		if was != nil && !started && slices.ContainsFunc(x.Groups, func(id uint64) bool { return !slices.Contains(was.Groups, id) }) {
			w.requireMarked(x.Identity, "got a new seat")
		}
	}
	if dir.Protocol() > old.Protocol() || dir.Policy.MachineVersion() > old.Policy.MachineVersion() {
		for _, x := range dir.Nodes {
			if len(x.Groups) > 0 {
				w.requireMarked(x.Identity, "has a seat when the version takes effect")
			}
		}
		w.reach("version activated", n, 0)
	}
}

func (w *world) requireMarked(x directory.Identity, what string) {
	n, _ := w.net.endpoints[x.Key].(*node)
	w.require(n != nil && (n.isMarked(w.truth.dir.Upgrade.Upgrade) || n.liar != nil), "upgrade: %s %s, but could still run an older build", x.Address, what)
}
