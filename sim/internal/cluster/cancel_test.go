package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func (w *world) fillDisks(full bool, ids ...int) {
	for _, id := range ids {
		w.nodes[id].setFull(full)
	}
}

func abortOf(m directory.Move) *directory.AbortMove {
	return &directory.AbortMove{Number: m.Number, Source: m.Source, Target: m.Target, Ranges: m.Ranges}
}

// machineRows returns what the owner stores for the machine.
func (k *keyspace) machineRows() map[string]string { return k.machineRowsIn(k.owner) }

// awaitDeletion waits until only the tombstone is left, and restarts the reference from that.
func (k *keyspace) awaitDeletion() {
	k.w.await("a deletion", func() bool { return k.owner != nil && len(k.machineRows()) == 1 })
	k.restartFrom(k.owner)
}

func TestMoveIntoFullDisksCancelsItself(t *testing.T) {
	runScript(t, func(w *world) {
		k, _ := w.startBlockedMove()
		w.fillDisks(true, 8, 9, 10, 11)
		w.net.drop = nil
		w.within(310*second, "the move to end", func() bool { return w.truth.settled })
		w.require(k.owner.id == 1, "the keyspace moved into full disks")
		w.move(k, 0)
		w.settle()
		w.require(k.owner.id == 0, "the keyspace could not move elsewhere")
		w.fillDisks(false, 8, 9, 10, 11)
	})
}

func TestDeletionIsNeverRefusedAsBusy(t *testing.T) {
	runScript(t, func(w *world) {
		moving, neighbour := w.neighbours()
		atTarget := w.truth.spaces[1]
		for _, k := range w.truth.spaces {
			w.user(k).do(increment, longRow)
		}
		w.fillDisks(true, 8, 9, 10, 11)
		w.move(moving, 2)
		w.sleep(second)
		for _, k := range []*keyspace{atTarget, neighbour} {
			w.command(k.deletion())
			k.awaitDeletion()
		}
		w.require(w.copying(), "deleting other keyspaces has ended the move")

		w.hold(4, 5, 6, 7) // so that the tasks pile up
		w.command(&directory.RunTask{Kind: directory.ResetAccess, Keyspace: neighbour.name})
		w.command(moving.deletion())
		w.command(neighbour.deletion())
		w.require(w.truth.dir.Queued(moving.name) && w.truth.dir.Queued(neighbour.name), "the deletions are not queued")
		w.release()
		moving.awaitDeletion()
		w.settle()
		neighbour.awaitDeletion()
		w.require(!w.truth.dir.Queued(neighbour.name) && w.truth.dir.Groups[1].Status.Task == 4, "not every task was carried out")
		w.fillDisks(false, 8, 9, 10, 11)
	})
}

func TestDeletionFollowsASealedMove(t *testing.T) {
	runScript(t, func(w *world) {
		k, _ := w.startBlockedMove()
		w.net.drop = nil
		w.awaitStep("source sealed")
		w.blockPages()
		w.sleep(second)
		refusal := w.submit(w.propose(abortOf(w.truth.dir.Groups[1].Orders.Move)))
		w.require(strings.Contains(refusal, "sealed"), "cancelling a sealed move: %q", refusal)
		w.command(k.deletion())
		w.sleep(second)
		w.net.drop = nil
		k.awaitDeletion()
		w.require(k.owner.id == 2, "a sealed move was cancelled")
	})
}

func TestFailedMovesBackOff(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(setup{nodes: 5, groups: [][]int{firstFour}, keyspaces: 1})
		w.blockPages()
		w.configure("rebalance", "on")
		started := func() (m directory.Move) {
			w.await("a move", func() bool { m = w.truth.dir.Groups[0].Orders.Move; return m.Undecided() })
			return m
		}
		var targets []uint64
		for _, pause := range []millis{5 * second, 10 * second} {
			m := started()
			targets = append(targets, m.Target)
			w.act(&directory.CancelMove{Group: 0, Number: m.Number})
			w.await("the cancellation", func() bool { return !w.truth.dir.Groups[0].Orders.Move.Undecided() })
			w.sleep(pause - second/2)
			w.require(w.truth.dir.Head.Moves == m.Number, "a failed move was repeated within %d ms", pause)
		}
		w.require(targets[0] != targets[1], "the source did not try another target")
		w.net.drop = nil
		w.settle()
		w.require(w.truth.dir.Retry(directory.GroupMoves, 0).Failures == 0, "a success did not end the back-off")
	})
}

// During an upgrade one group of a move may have the new policy long before the other.
func TestMoveBetweenVersions(t *testing.T) {
	testenv.Slow(t)
	for name, late := range map[string][]int{"old source": {4, 5, 6, 7}, "old target": {8, 9, 10, 11}} {
		t.Run(name, func(t *testing.T) {
			runScript(t, func(w *world) {
				s := apart()
				s.version = previousVersion
				w.found(s)
				k := w.truth.spaces[0]
				c := w.user(k)
				c.do(increment, leasing)
				w.blockPages()
				w.move(k, 2)
				w.await("the copy to begin", w.copying)
				c.fill(numbered, 1, 40<<10)
				w.withholdNewVersion(func(n *node) bool { return slices.Contains(late, n.id) })
				w.await("the last page", func() bool { return w.truth.ledger(2).state().Status.Phase >= directory.Arrived })
				versions := []int{w.truth.ledger(1).state().Policy.Protocol, w.truth.ledger(2).state().Policy.Protocol}
				w.require(versions[0] != versions[1], "setup: the groups have the versions %v", versions)
				w.net.drop = nil
				w.settle()
				w.require(k.owner.id == 2, "the move was cancelled")
			})
		})
	}
}

// withholdNewVersion upgrades a cluster whose pages are blocked. It then lets pages pass,
// and keeps the directory from some nodes.
func (w *world) withholdNewVersion(late func(*node) bool) {
	w.net.drop = func(_, to *node, f *wire.Frame) bool {
		active := w.truth.dir.Protocol() == protocol.Newest
		return active && carries(f, &control.DirectoryPage{}) && late(to) || !active && carries(f, &control.Page{})
	}
	w.startUpgrade()
}
