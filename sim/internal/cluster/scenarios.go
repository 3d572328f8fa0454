package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// scenarios are the random campaigns, and directed schedules for what those reach
// rarely or cannot judge, such as the absence of view changes.
var scenarios = map[string]func(*world){
	"governance": withVariation(withHostileClient(governance)),
	"moves":      withVariation(withHostileClient(moves)),
	"churn":      withVariation(withHostileClient(churn)),
	"recovery":   withVariation(withHostileClient(withCrashesAfterRecovery(lostGroup))),
	"upgrades":   withVariation(withHostileClient(upgrades)),

	"machines": withVariation(machines),

	"balance": withVariation(withHostileClient(unevenBytes)),

	"lone-certificates": withVariation(withHostileClient(loneCertificates)),

	"convictions": withVariation(convictions),
	"removals":    withVariation(removalsBesideFullDisks),

	"only-lies": withVariation(withHostileClient(onlyLies)),

	"selective-lies": selectiveLies,

	"zones":         withVariation(zones),
	"resize-to-six": resizeToSix,
	"outdated-zone": outdatedZone,

	"hosts": sharedHosts,
	"room":  changesOnSmallDisks,

	"splits":        withVariation(withHostileClient(splits)),
	"busy-split":    busySplit,
	"lost-split":    lostSplit,
	"rebuilt-split": rebuiltSplit,
	"growing-table": growingTable,
	"hot-key":       hotKey,

	"transactions":       withVariation(withHostileClient(transactions)),
	"bank":               busyBank,
	"hostile-teller":     withHostileClient(everyTrick),
	"idle-groups":        idleGroups,
	"late-part":          latePart,
	"slow-batch":         slowBatch,
	"replayed-parts":     replayedParts,
	"foreign-cancel":     foreignCancel,
	"false-notices":      falseNotices,
	"liars-in-turn":      liarsInTurn,
	"moving-coordinator": movingCoordinator,
	"long-outage":        longOutage,
	"held-locks":         heldLocks,
	"torn-snapshot":      tornSnapshot,
	"locked-split":       lockedSplit,
	"abandoned-split":    abandonedSplit,
	"deleted-part":       deletedPart,
	"widest":             widest,
	"wide-changes":       wideChanges,

	"hostile-tenant": hostileTenant,

	"abandoned-locks": abandonedLocks,
	"overtaken-fence": overtakenFence,
	"moved-fence":     movedFence,
	"hot-account":     hotAccount,
	"distant-writer":  distantWriter,
	"moved-turn":      movedTurn,
	"silent-group":    silentGroup,
	"distant-groups":  distantGroups,
	"farthest-groups": farthestGroups,
	"vanished-key":    vanishedKey,
	"light-reads":     lightReads,

	"restores":         withVariation(withHostileClient(restores)),
	"abandoned-upload": abandonedUpload,
	"stuck-restore":    stuckRestore,

	"watches":           withVariation(withHostileClient(watches)),
	"hoarded-events":    hoardedEvents,
	"revoked-watcher":   revokedWatcher,
	"stale-rights":      staleRights,
	"unfinished-delete": unfinishedDelete,

	"events": withVariation(followedEvents),

	"ranges":             withVariation(withHostileClient(ranges)),
	"counted-delete":     countedDelete,
	"far-claims":         farClaims,
	"forged-values":      forgedValues,
	"restored-counts":    restoredCounts,
	"transferred-counts": transferredCounts,
	"transferred-ranges": transferredRanges,

	"transferred-delete": transferredDelete,
	"moved-delete":       movedDelete,
	"split-delete":       splitDelete,
	"restored-delete":    restoredDelete,

	"stale-reads": withVariation(staleReads),

	"times": withVariation(readsAtTimes),

	"wrong-clocks": wrongClocks,
	"clock-faults": clockFaults,
	"clock-liar":   clockLiar,
	"jumping-bank": jumpingBank,

	"shared-quota":   sharedQuota,
	"table-quota":    tableQuota,
	"swept-sessions": sweptSessions,

	"late-report":     lateReport,
	"uneven-load":     unevenLoad,
	"false-full-disk": falseFullDisk,
	"small-disks":     smallDisks,

	"scarce-moves":  withScarcity(withHostileClient(moves)),
	"scarce-copies": scarceCopy,

	"old-genesis":       func(w *world) { oldGenesis(w, protocol.Newest) },
	"old-group":         func(w *world) { oldGenesis(w, previousVersion) },
	"proposals":         proposals,
	"stalled-store":     stalledStore,
	"lost-directory":    lostDirectory,
	"restarts":          restarts,
	"spread":            spreadPastLiar,
	"successive-liars":  successiveLiars,
	"absent-learner":    absentLearner,
	"unreported-step":   unreportedStep,
	"slow-rotation":     slowRotation,
	"joint-rotation":    jointRotation,
	"rotation-in-step":  rotationInStep,
	"rotation-unseated": rotationBeforeJoining,
	"rotation-learner":  rotationOfLearner,
	"told-closing":      toldClosing,
	"long-sleep":        longSleep,
	"false-eviction":    falseEviction,
	"many-nodes":        manyNodes,
	"hostile-client":    withHostileClient(everyAttack),
	"foreign-request":   foreignRequest,
	"without-directory": withoutDirectory,

	"new-client":       func(w *world) { newClientCost(w, 16) },
	"old-tools":        oldTools,
	"endless-download": endlessDownload,

	"backup-coverage": backupCoverage,
	"lost-group":      lostGroup,
	"rebuilt-groups":  rebuiltGroups,
	"rebuilt-cluster": rebuiltCluster,

	"busy-move":        busyMove,
	"one-link":         oneLink,
	"old-session":      oldSession,
	"long-pause":       longPause,
	"dead-target":      deadTarget,
	"late-policy":      latePolicy,
	"slow-cleaning":    slowCleaning,
	"uneven-progress":  unevenProgress,
	"leased-return":    leasedReturn,
	"unreported-open":  unreportedOpen,
	"false-statements": falseStatements,
}

// overlapping has two groups on five nodes, and a spare node. Group 1 owns the first keyspace.
func overlapping(settings ...string) setup {
	return setup{nodes: 6, groups: [][]int{firstFour, {1, 2, 3, 4}}, keyspaces: 2, settings: append([]string{"probe-interval", "1h"}, settings...)}
}

func proposals(w *world) {
	w.found(overlapping())
	w.replaceDirectly(0)
	w.settle()
	w.changeOperators()
	w.changeClients()
}

// stalledStore: a group that cannot flush neither stops the log's truncation nor loses its records.
func stalledStore(w *world) {
	w.found(overlapping())
	stalled, busy := w.user(w.truth.spaces[0]), w.user(w.truth.spaces[1])
	stalled.do(increment)
	for _, n := range w.nodes[1:5] {
		n.replica(1).stalled = true
	}
	for range 60 {
		stalled.do(increment)
	}
	counts := []int{w.nodes[1].truncations, w.nodes[2].truncations, w.nodes[3].truncations}
	busy.run(increment, 200, 0)
	for i, count := range counts { // one log that still had the records would serve the others
		w.within(10*second, "two truncations of the log", func() bool { return w.nodes[1+i].truncations >= count+2 })
	}
	w.requireNoViewChange()
	w.destroy(4)
	w.hold(1, 2, 3)
}

// lostDirectory: a node that has left a group stays out when it has only the genesis to go by.
func lostDirectory(w *world) {
	w.found(overlapping())
	n := w.nodes[4]
	w.command(&directory.SetNodeState{Nodes: []int{4}, State: directory.Draining})
	w.await("the node to leave", func() bool { return len(n.stores) == 0 })
	n.post(n.truncate)
	w.sleep(tick)
	w.hold(4)
	n.saved = nil
}

// restarts: primaries that lose the end of their log do not propose a slot twice.
func restarts(w *world) {
	w.found(overlapping())
	for range 4 {
		w.user(w.truth.spaces[0]).run(increment, 100, 10)
	}
	for range 8 {
		var primary *node
		w.net.drop = func(from, _ *node, f *wire.Frame) bool {
			if f.Group == 1 && message.Kind(f.Kind) == message.KindPrePrepare {
				primary = from
			}
			return false
		}
		w.await("a proposal", func() bool { return primary != nil })
		w.hold(primary.id)
		w.release()
	}
	for i := range 8 {
		w.sleep(w.between(50, 150))
		w.hold(1 + i%4)
		w.release()
	}
}

// spreadPastLiar: nodes without a seat hear of a version at once, although one is mute.
func spreadPastLiar(w *world) {
	w.found(setup{nodes: 12, groups: [][]int{firstFour}, settings: []string{"probe-interval", "1h"}})
	w.nodes[3].liar = &liar{w.nodes[3], "mute"}
	w.sleep(30 * second)
	for range 3 {
		w.configure("max-txn-ops", "100")
		w.within(second, "the directory to spread", func() bool { return !slices.ContainsFunc(w.nodes, w.lags) })
	}
}

// successiveLiars: the statements of a liar and of the liar that replaces it do not add up.
func successiveLiars(w *world) {
	w.found(overlapping())
	for _, n := range w.nodes[4:] {
		w.sleep(second)
		(&liar{n: n}).witness(1)
		w.sleep(second)
		w.command(&directory.SetNodeState{Nodes: []int{0, 4}, State: directory.Draining})
		w.settle()
	}
}

// absentLearner: a planned change does not use up the group's tolerance.
func absentLearner(w *world) {
	w.found(overlapping())
	w.hold(5)
	w.act(&directory.SetMembers{Group: 1, Nodes: []int{1, 2, 3, 5}})
	w.sleep(second)
	w.hold(3)
	w.user(w.truth.spaces[0]).do(increment)
}

// unreportedStep: the directory changes its mind about a step that the group has taken.
func unreportedStep(w *world) {
	w.found(apart())
	w.net.drop = func(_, _ *node, f *wire.Frame) bool { return carries(f, &control.Progress{}) }
	w.act(&directory.SetMembers{Group: 1, Nodes: []int{4, 5, 6, 8}})
	w.awaitStep("seat taken")
	w.act(&directory.SetMembers{Group: 1, Nodes: []int{4, 5, 6, 9}})
}

// slowRotation: a group that needs the old key's vote closes its epoch after group 0 has.
func slowRotation(w *world) {
	w.found(overlapping())
	w.hold(4)
	w.net.drop = func(_, _ *node, f *wire.Frame) bool {
		return f.Group == 1 && w.now < second && carries(f, &control.Relay{})
	}
	w.rotate(2)
	w.settle()
}

// jointRotation: nodes that share groups, in different seats, all ask for new keys at once.
func jointRotation(w *world) {
	w.found(setup{nodes: 4, groups: [][]int{firstFour, w.random.Perm(4), w.random.Perm(4)}, keyspaces: 1})
	w.user(w.truth.spaces[0]).do(increment)
	w.rotate(firstFour...)
}

// rotationInStep: a node asks for a new key while group 0 has no member to spare, and its
// other group waits for a learner.
func rotationInStep(w *world) {
	w.found(overlapping())
	w.destroy(0)
	w.hold(5)
	w.act(&directory.SetMembers{Group: 1, Nodes: []int{1, 2, 3, 5}})
	w.after(second, w.release)
	w.rotate(2)
}

// rotationBeforeJoining: a node hears of its seat in a new group only when its key is
// retired, and that group has no member to spare.
func rotationBeforeJoining(w *world) {
	w.found(overlapping())
	w.destroy(0)
	n := w.nodes[5]
	w.net.drop = func(_, to *node, _ *wire.Frame) bool { return to == n }
	w.act(&directory.CreateGroup{Nodes: []int{1, 2, 0, 5}})
	w.after(second, func() { w.net.drop = nil })
	w.rotate(5)
}

// rotationOfLearner: the same, for a learner whose group has closed its epoch unreported.
func rotationOfLearner(w *world) {
	w.found(overlapping())
	w.destroy(4)
	w.act(&directory.SetMembers{Group: 1, Nodes: []int{1, 2, 5, 4}})
	w.awaitStep("epoch closed")
	w.net.drop = func(_, _ *node, f *wire.Frame) bool { return carries(f, &control.Checkpoint{}) }
	w.after(second, func() { w.net.drop = nil })
	w.rotate(5)
}

// toldClosing: only one member sees the votes on the checkpoint that retires a key. It
// passes on the closing, but not the directory, and signs no further checkpoint.
func toldClosing(w *world) {
	w.found(setup{nodes: 4, groups: [][]int{firstFour}})
	w.configure("max-txn-ops", "100")
	w.sleep(second)
	faulty := w.nodes[3]
	w.net.drop = func(from, to *node, f *wire.Frame) bool {
		vote := message.Kind(f.Kind) == message.KindCheckpoint
		return vote && f.Epoch == 0 && to != faulty || from == faulty && message.Kind(f.Kind) != message.KindEpochs
	}
	w.rotate(0)
}

// longSleep: a client and a member sleep while the data moves and the other members change.
func longSleep(w *world) {
	w.found(apart())
	k := w.truth.spaces[0]
	w.user(k).do(increment)
	w.hold(4)
	for _, a := range []*directory.SetMembers{{Group: 1, Nodes: []int{4, 9, 10, 11}}, {Group: 0, Nodes: []int{5, 6, 7, 8}}, {Group: 2, Nodes: firstFour}} {
		w.act(a)
		w.settle()
		w.move(k, (k.owner.id+1)%3)
		w.settle()
	}
	w.move(k, 2)
}

// falseEviction: f liars and a correct member with a broken link cannot evict a healthy node.
func falseEviction(w *world) {
	size := 4 + 3*int(w.seed%2)
	w.found(setup{nodes: size + 1, groups: [][]int{[]int{0, 1, 2, 3, 4, 5, 6}[:size]}, settings: []string{"probe-interval", "100ms", "evict-after", "1s"}})
	victim, liars := w.nodes[size], w.nodes[1:1+size/3]
	w.net.drop = func(from, to *node, _ *wire.Frame) bool { return from == victim && to == w.nodes[0] }
	for range 6 {
		for _, n := range liars {
			(&liar{n: n}).witness(0)
		}
		w.sleep(second / 2)
	}
	w.require(w.truth.dir.Nodes[size].Verdicts == 0, "health: a healthy node was recorded as down")
	w.hold(size)
	w.await("the eviction of a dead node", func() bool { return w.truth.dir.Nodes[size].State == directory.Evicted })
	w.release()
	w.await("its return", func() bool { return w.truth.dir.Nodes[size].State == directory.Active })
}

// bystander is a node that only answers probes.
type bystander struct {
	w   *world
	key auth.PublicKey
}

func (b bystander) receive(from auth.PublicKey, f *wire.Frame) bool {
	p, _ := control.Decode(f.Cluster, f)
	if m, ok := p.Body.(*control.Hello); ok && m.Probe {
		b.w.net.send(b.key, from, control.Packet{Body: &control.Hello{Version: m.Version}}.Frame(f.Cluster))
	}
	return true
}

// manyNodes: a silent node is probed at the set interval, although a sweep of all takes 2 s.
func manyNodes(w *world) {
	w.found(setup{nodes: 5, groups: [][]int{firstFour}, settings: []string{"probe-interval", "100ms"}})
	c := &directory.AddNodes{}
	for id := 5; id < 200; id++ {
		key := w.newKey().Key
		w.net.endpoints[key], c.Nodes = bystander{w, key}, append(c.Nodes, identity(id, key))
	}
	w.command(c)
	w.sleep(second)
	w.destroy(4)
	w.within(4*second, "a dead node to be recorded as down", func() bool { return w.truth.dir.Nodes[4].DownSince != 0 })
}

// foreignRequest: a group does not order a cluster request that names another group.
func foreignRequest(w *world) {
	w.found(apart())
	w.sleep(second)
	q := message.NewRequest(w.first.Config, w.users[0], message.Request{Keyspace: pbft.ClusterKeyspace, Session: w.newSession(), Number: 1}, [][]byte{control.EncodeOp(0, &control.Version{})})
	for _, n := range w.nodes {
		w.net.send(q.Client, n.key, q.Frame())
	}
	w.sleep(second)
	w.require(len(w.truth.ledger(0).slots) > 0 && len(w.truth.ledger(1).slots) == 0, "I12: a request for group 0 was not executed there alone")
}

// withoutDirectory: with group 0 down, a move still opens and clients follow it.
func withoutDirectory(w *world) {
	k, c := w.startBlockedMove()
	w.hold(firstFour...)
	w.net.drop = nil
	w.awaitStep("target open")
	c.do(increment, readAll)
	w.user(k).do(increment)
}
