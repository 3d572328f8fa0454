package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// beforeUpgrade founds two groups on nodes 0 to 7, with a keyspace each and a spare node.
func (w *world) beforeUpgrade() { w.atProtocol(previousVersion) }

func (w *world) atProtocol(version int) {
	w.found(setup{nodes: 9, groups: [][]int{firstFour, {4, 5, 6, 7}}, keyspaces: 2, version: version})
	w.user(w.truth.spaces[0]).do(increment)
	w.user(w.truth.spaces[1]).do(increment)
}

func (w *world) upgradeProposal() *directory.Proposal {
	return w.propose(&directory.Upgrade{Upgrade: newestBuild})
}

func TestUpgradeFollowsTheOperatorsInForce(t *testing.T) {
	runScript(t, func(w *world) {
		w.beforeUpgrade()
		w.replaceFounder()
		for name, signers := range map[string][]int{"the removed founder": {2}, "one operator": {0}, "an operator and the founder": {0, 2}} {
			p := w.upgradeProposal()
			p.Signatures = nil
			for _, i := range signers {
				p.Sign(w.operators[i])
			}
			w.require(w.refusalOf(w.consented(p)) != "" && w.truth.dir.Upgrade == nil, "at threshold 2, %s started an upgrade", name)
		}
		w.startUpgrade()
		w.awaitUpgrade()

		g, u := protocol.Group{Cluster: w.cluster()}, protocol.Upgrade{Version: protocol.V2}
		var consents [][]byte
		for _, n := range w.nodes[:4] {
			consents = append(consents, g.Consent(u, n.signer()))
		}
		w.require(placement.ParseResult(w.order(protocol.Enable(g.Order(u, w.operators[2]), consents))) != nil, "the removed founder's order was accepted")
		w.require(strings.Contains(w.refusalOf(w.consented(w.upgradeProposal())), "already in force"), "a second upgrade was not refused")
		w.require(strings.Contains(w.submit(w.upgradeProposal()), "consent"), "an upgrade without consents was not refused")
	})
}

// A build that lacks the version calls all of these malformed, and so must this one.
func TestInvalidEnableIsMalformed(t *testing.T) {
	runScript(t, func(w *world) {
		w.beforeUpgrade()
		edited := func(edit func(*control.Enable)) control.Op {
			x := w.consented(w.upgradeProposal())
			edit(x)
			return x
		}
		at := func(version int) control.Op {
			return w.consented(w.propose(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: version}}))
		}
		for i, op := range []control.Op{
			edited(func(x *control.Enable) { x.Consents = x.Consents[:3] }),
			edited(func(x *control.Enable) { x.Consents[3] = x.Consents[2] }),
			edited(func(x *control.Enable) {
				x.Proposal = *w.propose(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V3}})
			}),
			at(protocol.V2),
			at(protocol.Newest + 1),
		} {
			last := w.truth.dir.Head.LastCommand
			refusal := w.refusalOf(op)
			w.require(refusal == wire.ErrMalformed.Error() && w.truth.dir.Head.LastCommand == last, "operation %d: the refusal is %q", i, refusal)
		}
	})
}

// The cluster has reached its version by its genesis or by an upgrade. A build of that version calls
// an Enable of the next malformed, and what it has declared before does not cover the next.
func TestUpgradeWaitsForTheBuildsOfTheVersionInForce(t *testing.T) {
	for _, founded := range []int{protocol.V2, previousVersion} {
		runScript(t, func(w *world) {
			if w.atProtocol(founded); founded < previousVersion {
				w.upgradeCalmly(previousVersion)
			}
			partial := w.consented(w.upgradeProposal())
			partial.Consents[3] = partial.Consents[2]
			w.require(w.refusalOf(partial) == wire.ErrMalformed.Error(), "an Enable that lacks a consent is not malformed")
			w.nodes[7].outdated = true
			w.startUpgrade()
			w.sleep(10 * second)
			dir := w.truth.dir
			w.require(dir.Protocol() == previousVersion && slices.Equal(dir.UpgradeBlockers(), []int{7}), "the upgrade waits for nodes %v", dir.UpgradeBlockers())
			w.nodes[7].outdated = false
			w.awaitUpgrade()
		})
	}
}

func TestUpgradeWaitsForAChangeOfGroup0(t *testing.T) {
	runScript(t, func(w *world) {
		w.beforeUpgrade()
		w.hold(8)
		w.act(&directory.SetMembers{Group: 0, Nodes: []int{0, 1, 2, 8}})
		refusal := w.refusalOf(w.consented(w.upgradeProposal()))
		w.require(strings.Contains(refusal, "changing a member"), "during a change of members the refusal is %q", refusal)
		w.release()
		w.settle()
		w.startUpgrade()
		w.awaitUpgrade()
	})
}

func TestOutdatedNodesDelayTheUpgradeAndGetNoSeats(t *testing.T) {
	testenv.FullTier(t)
	runScript(t, func(w *world) {
		w.beforeUpgrade()
		member, spare := w.nodes[7], w.nodes[8]
		member.outdated, spare.outdated = true, true
		w.startUpgrade()
		w.sleep(10 * second)
		dir := w.truth.dir
		w.require(dir.Upgrading() && slices.Equal(dir.UpgradeBlockers(), []int{7}), "the upgrade waits for nodes %v", dir.UpgradeBlockers())
		w.require(strings.Contains(w.refusalOf(w.consented(w.upgradeProposal())), "under way"), "a second upgrade was not refused")

		w.move(w.truth.spaces[0], 0) // the cluster works meanwhile
		w.settle()
		w.user(w.truth.spaces[0]).do(increment)
		w.act(&directory.SetMembers{Group: 1, Nodes: []int{4, 5, 6, 8}})
		w.require(!w.truth.dir.Groups[1].Resizing(), "an outdated node was given a seat")

		w.command(&directory.SetNodeState{Nodes: []int{7}, State: directory.Draining})
		w.awaitUpgrade()
		w.configure("rebalance", "on")
		w.settle()
		w.require(len(w.truth.dir.Nodes[8].Groups) == 0, "an outdated node was given a seat")
		spare.outdated = false
		w.await("the upgraded spare to get a seat", func() bool { return len(w.truth.dir.Nodes[8].Groups) > 0 })
		w.settle()
		w.awaitUpgrade()
	})
}

// A node that cannot write its FORMAT file must not claim support, and does so once it can.
func TestUpgradeFinishesAfterFullDisks(t *testing.T) {
	runScript(t, func(w *world) {
		w.beforeUpgrade()
		for _, n := range w.nodes[4:] {
			n.setFull(true)
		}
		w.startUpgrade()
		w.sleep(10 * second)
		w.require(slices.Equal(w.truth.dir.UpgradeBlockers(), []int{4, 5, 6, 7}), "the upgrade waits for nodes %v", w.truth.dir.UpgradeBlockers())
		for _, n := range w.nodes {
			n.setFull(false)
		}
		w.awaitUpgrade()
	})
}

// The support of a replaced node says nothing about its successor, nor the reverse.
func TestSupportBelongsToAKey(t *testing.T) {
	runScript(t, func(w *world) {
		w.beforeUpgrade()
		w.nodes[7].outdated = true
		w.startUpgrade()
		w.await("node 6 to be recorded", func() bool { return w.truth.dir.Supports(w.truth.dir.Nodes[6]) })
		w.wipe(6)
		w.nodes[6].outdated, w.nodes[7].outdated = true, false
		w.sleep(10 * second)
		w.require(slices.Equal(w.truth.dir.UpgradeBlockers(), []int{6}), "the upgrade waits for nodes %v", w.truth.dir.UpgradeBlockers())
		w.nodes[6].outdated = false
		w.awaitUpgrade()
	})
}

func TestOnlyANodeItselfDeclaresSupport(t *testing.T) {
	runScript(t, func(w *world) {
		w.beforeUpgrade()
		former := w.nodes[8].key
		w.wipe(8)
		w.nodes[7].outdated, w.nodes[8].outdated = true, true
		w.startUpgrade()
		w.sleep(second)
		declare := func(from auth.PublicKey, u protocol.Upgrade) {
			for _, n := range w.nodes[:4] {
				w.net.send(from, n.key, control.Packet{Body: &control.Support{Upgrade: directory.Upgrade{Upgrade: u}}}.Frame(w.cluster()))
			}
		}
		declare(w.users[0].Public(), newestBuild)
		declare(former, newestBuild)
		declare(w.nodes[7].key, protocol.Upgrade{Version: protocol.Newest}) // a build that computes other roots
		w.sleep(5 * second)
		dir := w.truth.dir
		w.require(!dir.Supports(dir.Nodes[7]) && !dir.Supports(dir.Nodes[8]), "support was recorded for an outdated node")
		w.nodes[7].outdated = false
		w.awaitUpgrade()
	})
}

// A new group runs the version of the genesis until it has taken the cluster's policy.
func TestGroupUsesNothingThatItsOwnVersionLacks(t *testing.T) {
	runScript(t, func(w *world) {
		s := apart()
		s.version = protocol.V3
		tentative, final := w.writer(s).countReplies(5)
		w.require(tentative == 0 && final == 20, "5 writes got %d tentative and %d final replies", tentative, final)
		w.configure("max-txn-ops", "99")
		w.sleep(second)
		w.requireRequestRuns(false, "a delegation", w.validDelegate(w.operators[0]))
		w.requireSharingRuns(false, "a shared signature", w.operators[0])
	})
}
