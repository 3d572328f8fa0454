package cluster

import (
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// trial is one run of an operation on the first keyspace, which group 1 owns.
type trial struct {
	*world
	k      *keyspace
	c      *client
	target []int // the nodes that the operation copies to
	signer int   // the operator who cancels
	stored int   // rows of the keyspace before a deletion
	table  *table
	tx     *transaction
	teller *teller
}

// procedure is an operation of several steps. A step is an event of the simulator, unless
// it is one of milestones.
type procedure struct {
	name   string
	steps  []string
	start  func(x *trial, step string)
	cancel func(*trial)
	ended  func(*trial) // waits until it has finished or rolled back
}

var milestones = map[string]func(*trial) bool{
	"submitted": func(*trial) bool { return true },
	"executed":  func(x *trial) bool { return len(x.k.machineRows()) > 0 },
	"ordered":   func(x *trial) bool { return x.truth.dir.Groups[1].Orders.Task.Number > 0 },
	"partly deleted": func(x *trial) bool {
		return len(x.k.machineRows()) < x.stored && x.truth.ledger(1).state().Status.Task == 0
	},
	"deleted":  func(x *trial) bool { return x.truth.ledger(1).state().Status.Task > 0 },
	"recorded": func(x *trial) bool { return x.truth.dir.Groups[1].Status.Task > 0 },
}

// send submits a command without waiting, so that no step passes meanwhile.
func (x *trial) send(c directory.Command) {
	x.admin.submit(control.EncodeOp(0, &control.Submit{Proposal: *x.propose(c)}), directory.Write)
}

// try has the cancelling operator submit a command, which may come too late.
func (x *trial) try(c directory.Command) string {
	x.await("earlier commands", x.admin.idle)
	p := x.propose(c)
	p.Signatures = nil
	p.Sign(x.operators[x.signer])
	return x.submit(p)
}

func (x *trial) cancelMove() {
	m := x.truth.dir.Groups[1].Orders.Move
	refusal, source := x.try(abortOf(m)), x.truth.ledger(1).state().Status.Phase
	x.require(refusal == "" || source != directory.Sending, "a move that is still copying was not cancelled: %s", refusal)
}

func (x *trial) startMove(string) {
	x.c.fill(numbered, 8, 2000)
	x.send(&directory.MoveKeyspace{Keyspace: x.k.name, Target: 2})
}

func (x *trial) settled() {
	x.await("earlier commands", x.admin.idle)
	x.within(460*second, "the operation to end", func() bool { return x.truth.settled })
}

// startSplit is table.order without waiting.
func (x *trial) startSplit() {
	x.configure("table-history", "3s")
	x.await("the policy", func() bool { return x.truth.ledger(1).state().Policy.History() == 3*second })
	x.table = x.newTable(1, 1, nil)
	x.table.fill(24, 600)
	plans := x.truth.dir.Head.Plans
	x.intent = func(s *directory.Snapshot) directory.Plan {
		if s.Head.Plans != plans {
			return nil
		}
		return directory.Plan{&directory.StartSplit{Group: 1, Split: directory.Split{{Key: directory.KeyOf(x.table.root().name), Levels: 1}}}}
	}
	x.send(&directory.Configure{Name: "max-txn-ops", Value: "100"})
}

func (x *trial) deleteShard() {
	x.table.deleted = true
	x.require(x.try(x.table.root().deletion()) == "", "deleting a shard in mid-split was refused")
}

// splitEnded requires that the shard has split or been deleted. A deletion that the directory has
// accepted in mid-split must leave no more than tombstones.
func (x *trial) splitEnded() {
	x.settled()
	cancelled := x.Coverage["split cancelled"] > 0
	x.require(cancelled || x.Coverage["shards split"] == 1, "the shard has not split")
	for _, k := range x.table.all {
		x.require(!cancelled || !x.table.deleted || len(k.machineRows()) <= 1, "%s is left of a deleted shard", k.name)
	}
}

// startTransfer sends the parts of a transaction from group 1 to group 2, or only one of them.
func (x *trial) startTransfer(parts int) {
	for _, id := range []int{0, 1, 2} {
		x.truth.addKeyspace(x.founding.Groups[id])
	}
	x.teller = x.newBank(nil).tellers[0]
	if x.tx = x.teller.between(0, 2, second); parts == 1 {
		x.teller.offer(x.tx.parts[1])
	} else {
		x.teller.transact(x.tx, never, nil)
	}
}

// cancelTransfer stands for an operator. A client may rely on the votes only unless it cancels.
func (x *trial) cancelTransfer() {
	if x.tx.ended == 0 {
		x.teller.cancel(x.tx, nil)
	}
}

// transferEnded requires that its locks end while disks are still full.
func (x *trial) transferEnded() {
	x.require(x.runUntil(3*lockBound, func() bool { return !x.teller.commits.open() }), "I22: a transaction stays open")
	x.fillDisks(false, x.random.Perm(len(x.nodes))...)
	x.teller.audit()
}

var procedures = []procedure{
	{"move", []string{"directory copying", "source sending", "target receiving", "target page", "source page", "source sealed",
		"target arrived", "target open", "directory moved", "source cleaning", "source clean", "target clean"},
		func(x *trial, step string) {
			if step == "target arrived" { // the target then waits for the time of the seal
				for _, n := range x.nodes[4:8] {
					x.hold(n.id) // a running node would cancel the jump
					n.offset = 700
				}
				x.release()
			}
			x.startMove(step)
		}, (*trial).cancelMove, (*trial).settled},

	{"cancelled move", []string{"directory cancelling", "source aborted", "directory cancelled", "target cleaning"},
		func(x *trial, step string) {
			x.c.fill(func(i int) []byte { return numbered(100 + i) }, 16, 2000)
			x.startMove(step)
			x.await("some pages", func() bool { return x.admin.idle() && x.truth.ledger(2).state().Progress().Pages > 12 })
			x.send(abortOf(x.truth.dir.Groups[1].Orders.Move))
		}, (*trial).cancelMove, func(x *trial) {
			x.settled()
			x.require(x.k.owner.id == 1, "a cancelled move has completed")
		}},

	{"seat change", []string{"step named", "learner copying", "learner ready", "epoch closed", "epoch entered", "seat taken", "step recorded", "store removed"},
		func(x *trial, _ string) {
			x.c.fill(numbered, 8, 2000)
			x.send(&directory.SetNodeState{Nodes: []int{7}, State: directory.Draining})
			x.await("a learner", func() bool { return x.truth.dir.Groups[1].Orders.Step.Pending() })
			x.target = x.truth.dir.Groups[1].Orders.Step.Next.Nodes[3:]
		}, func(x *trial) {
			x.require(x.try(&directory.SetNodeState{Nodes: []int{7}})+x.try(&directory.SetNodeState{Nodes: x.target, State: directory.Draining}) == "", "undoing a drain was refused")
		}, func(x *trial) {
			x.settled()
			seats := x.truth.dir.Groups[1].Seats.Nodes
			x.require(!slices.ContainsFunc(seats, func(id int) bool { return x.truth.dir.Nodes[id].State != directory.Active }), "a drained node is among %v", seats)
		}},

	{"keyspace creation", []string{"submitted", "executed"},
		func(x *trial, _ string) { x.c.begin(increment) },
		func(x *trial) { x.c.close() },
		func(x *trial) {
			if !slices.Contains(x.clients, x.c) {
				return // finish compares whatever it did with the reference
			}
			o := slices.Collect(maps.Values(x.c.open))
			if x.nodes[4].full && !x.runUntil(5*second, x.c.idle) { // a definite refusal would need a session row
				x.require(len(x.k.owner.rows[x.k]) == 0, "full disks have left a part of a new keyspace")
				x.fillDisks(false, 4, 5, 6, 7)
			}
			x.await("an answer", x.c.idle)
			x.require(len(o) == 0 || o[0].refused == (len(x.k.machineRows()) == 0), "the answer does not say whether the keyspace exists")
		}},

	{"keyspace deletion", []string{"submitted", "ordered", "partly deleted", "deleted", "recorded"},
		func(x *trial, step string) {
			if x.c.fill(numbered, 8, 2000); step == "partly deleted" {
				x.c.fill(numbered, 10, 1<<20)
			}
			x.stored = len(x.k.machineRows())
			x.send(x.k.deletion())
		}, func(x *trial) { // it cannot be undone, but others may get in its way
			x.try(&directory.MoveKeyspace{Keyspace: x.k.name, Target: 2})
			x.require(x.try(x.k.deletion()) == "", "a second deletion was refused")
		}, func(x *trial) {
			x.settled()
			x.k.awaitDeletion()
		}},

	{"split", []string{"split ordered", "split named", "split copying", "shard switched", "split cleaned", "split recorded"},
		func(x *trial, _ string) { x.startSplit() }, (*trial).deleteShard, (*trial).splitEnded},

	{"cancelled split", []string{"split cancelled", "copy deleted"},
		func(x *trial, _ string) {
			x.startSplit()
			x.await("some copies", func() bool { return x.admin.idle() && x.Coverage["split copying"] > 0 })
			x.send(x.k.deletion()) // another keyspace of the group
		}, (*trial).deleteShard, func(x *trial) {
			x.splitEnded()
			x.require(x.Coverage["shards split"] == 0, "a cancelled split has completed")
		}},

	{"transaction", []string{"coordinator prepared", "participant prepared", "coordinator committed", "participant committed", "commit finished"},
		func(x *trial, _ string) { x.startTransfer(2) }, (*trial).cancelTransfer, (*trial).transferEnded},

	{"abandoned transaction", []string{"participant prepared", "participant aborted"},
		func(x *trial, _ string) { x.startTransfer(1) }, (*trial).cancelTransfer, (*trial).transferEnded},
}

func (x *trial) powerCut(ids []int) {
	x.hold(ids...)
	x.sleep(second / 4)
	x.release()
}

// interruptions last until the operation has ended, except for the crashes.
var interruptions = []struct {
	name string
	do   func(*trial, procedure)
}{
	{"source crashes", func(x *trial, _ procedure) { x.powerCut([]int{4, 5, 6, 7}) }},
	{"target crashes", func(x *trial, _ procedure) { x.powerCut(x.target) }},
	{"group 0 crashes", func(x *trial, _ procedure) { x.powerCut(firstFour) }},
	{"founder cancels", func(x *trial, p procedure) { p.cancel(x) }},
	{"later operator cancels", func(x *trial, p procedure) { x.signer = 1; p.cancel(x) }},
	{"source is full", func(x *trial, _ procedure) { x.fillDisks(true, 4, 5, 6, 7) }},
	{"target is full", func(x *trial, _ procedure) { x.fillDisks(true, x.target...) }},
	{"group 0 is full", func(x *trial, _ procedure) { x.fillDisks(true, firstFour...) }},
	{"quota is reached", func(x *trial, _ procedure) {
		x.require(x.try(&directory.Configure{Name: "keyspace-quota", Value: "100"}) == "", "the quota was refused")
	}},
}

// TestInterruptionAtEveryStep requires that each operation finishes or rolls back. It meets
// every step and every interruption; with CLUSTER_ALL=1 it runs every pair of them.
func TestInterruptionAtEveryStep(t *testing.T) {
	testenv.FullTier(t)
	all, row := os.Getenv("CLUSTER_ALL") != "", 0
	for _, p := range procedures {
		for _, step := range p.steps {
			for column, interruption := range interruptions {
				if all || column == row%len(interruptions) {
					t.Run(p.name+"/"+step+"/"+interruption.name, func(t *testing.T) {
						runScript(t, func(w *world) { interrupt(w, p, step, interruption.do) })
					})
				}
			}
			row++
		}
	}
}

func interrupt(w *world, p procedure, step string, interruption func(*trial, procedure)) {
	s := apart()
	s.settings = append(s.settings, "evict-after", "30s")
	w.found(s)
	w.command(&directory.ChangeOperators{Threshold: 1, Add: []directory.Operator{{Key: w.operators[1].Public()}}})
	x := &trial{world: w, k: w.truth.spaces[0], c: w.user(w.truth.spaces[0]), target: []int{8, 9, 10, 11}}
	before := w.Coverage[step]
	p.start(x, step)
	w.await(step, func() bool { return w.Coverage[step] > before || milestones[step] != nil && milestones[step](x) })
	interruption(x, p)
	p.ended(x)
	for _, n := range w.nodes {
		n.setFull(false)
	}
	w.configure("keyspace-quota", "0")
	w.await("the policy", func() bool { return !slices.ContainsFunc(w.nodes, w.lags) })
}
