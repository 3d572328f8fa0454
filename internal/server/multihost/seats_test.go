package multihost

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
)

func TestHostStartsOnceItsSeatIsDurable(t *testing.T) {
	r := newRig(t, 4)
	r.restart(nil)
	r.stall()
	r.expect(len(r.log) > 0 && r.Replica(1) == nil, "I16: %d records, and a host before their sync: %t", len(r.log), r.Replica(1) != nil)
	r.settle()
	r.expect(r.Replica(1) != nil, "the host has not started")
}

// hear gives the node closings of group 0.
func (r *rig) hear(first uint64, chain []*message.Closing) {
	r.tell(0, 0, &control.Checkpoint{Closings: directory.Closings{First: first, List: chain}})
	r.settle()
}

// spareInGroupZero returns the spare node as the learner of group 0.
func spareInGroupZero(t *testing.T) *rig {
	r := runningRig(t, spareID)
	r.expect(len(r.stores) == 0 && r.Halted() == message.ReasonNone, "a node without a seat has opened a store, or stopped")
	r.seat(0, false, 0, 1, 2, spareID)
	r.announce()
	r.settle()
	r.expect(r.open[0] && r.Replica(0) == nil, "the node is not a learner")
	return r
}

func TestSeatNeedsTheRecordedChain(t *testing.T) {
	r, fork := runningRig(t, spareID), directorytest.NewGroup(rigCluster, 0)
	r.seat(0, true, 0, 1, 2, spareID)
	r.keeper.Replace(3, rigSigners[spareID])
	r.seat(0, true, 0, 1, 4, spareID)
	r.keeper.Replace(2, rigSigners[4])
	r.announce()
	fork.Replace(0, rigSigners[spareID])
	fork.Replace(1, rigSigners[strangerID])
	r.hear(0, fork.Epoch.Chain)
	r.expect(r.Replica(0) == nil, "the node has followed a chain that retired keys forged")
	r.hear(0, r.keeper.Epoch.Chain[:1])
	r.expect(r.Replica(0) == nil, "the node has joined an epoch that is over")
	r.hear(1, r.keeper.Epoch.Chain[1:])
	r.expect(r.Replica(0) != nil, "the node has not joined")
}

func TestLearnerTakesOnlyNewerCertifiedCheckpoints(t *testing.T) {
	r := spareInGroupZero(t)
	j := r.joiner(0)
	news := func(g *directorytest.Group, version uint64) bool {
		return j.take(&control.Checkpoint{Certificate: g.Certify(directory.Stamp{Version: version})}, auth.Ed25519{})
	}
	r.expect(!news(directorytest.NewGroup(rigCluster, 100), 1), "strangers have certified a checkpoint")
	r.expect(news(r.keeper, 1), "a true checkpoint was refused")
	r.expect(!news(r.keeper, 2), "a checkpoint that is not newer was taken")

	old := directorytest.NewGroup(rigCluster, 0)
	r.seat(0, true, 0, 1, 4, 3)
	r.keeper.Replace(2, rigSigners[4])
	j.epoch, j.learning, j.stable, j.record = r.keeper.Epoch, r.keeper.Epoch, nil, nil
	r.expect(!news(old, 1), "the members of an earlier epoch have certified a checkpoint")
}

func TestLearnerTakesStateOnlyFromItsAuthor(t *testing.T) {
	r := spareInGroupZero(t)
	blob := (&message.StateBlob{}).Frame(r.keeper.Epoch.Config, 1)
	r.expect(!r.deliver(strangerID, blob), "a stranger was heard as member 1")
}

func TestOnlyAnInvitedKeyLearns(t *testing.T) {
	for name, withdraw := range map[string]func(*rig){
		"the step is dropped": func(r *rig) {
			r.seat(0, false, 0, 1, 2, 3)
			r.edit.Report(0, directory.Status{Number: 2, Step: 1})
		},
		"the key is retired": (*rig).retireOwnKey,
	} {
		r := spareInGroupZero(t)
		withdraw(r)
		r.announce()
		r.expect(!r.open[0] && r.joiner(0) == nil, "%s, and the node is still a learner", name)
	}
}

func (r *rig) retireOwnKey() {
	r.must(r.edit.Run(&directory.ReplaceNode{ID: r.id, With: directory.Identity{Node: placement.Node{Key: keyOf(strangerID)}}}))
}

func TestStoreGoesOnceLeavingIsDurable(t *testing.T) {
	r := runningRig(t, 4)
	before := r.certify()
	r.seat(1, false, spareID, 5, 6, 7)
	r.announce()
	r.expect(r.Replica(1) != nil, "the node has left before the group has done without it")
	r.reportStep(1)
	r.announce()
	r.stall()
	r.expect(r.Replica(1) == nil && r.stores[1] != nil, "I16: the store went before the log said that the node has left")
	r.settle()
	r.expect(r.stores[1] == nil, "the store is still there")

	var err error
	r.log, err = r.Carry(History{Records: r.log}.Replay)
	r.must(err)
	r.restart(before)
	r.settle()
	r.expect(r.stores[1] == nil && r.joiner(1) == nil, "I16: an older directory has brought the node back")
}

func TestStoreIsNotReusedBeforeLeavingIsDurable(t *testing.T) {
	r := runningRig(t, 4)
	r.seat(1, true, spareID, 5, 6, 7)
	r.announce()
	r.seat(1, false, 4, 5, 6, 7)
	r.announce()
	r.stall()
	r.expect(r.joiner(1) == nil, "I16: the node is coming back while its log may still say that it never left")
	r.settle()
	r.expect(r.joiner(1) != nil, "the node is not coming back")
}

func TestLearnerIsReadyOnlyWithAState(t *testing.T) {
	r := spareInGroupZero(t)
	r.tell(0, 0, &control.Checkpoint{Certificate: r.source.Certificate})
	r.settle()
	r.expect(r.joiner(0).stable != nil && len(sentTo[*control.Relay](r, 0)) == 0, "the learner calls itself ready before it has a state")
}

func TestNodeNeverReturnsToAnEpochThatItLeft(t *testing.T) {
	for id, group := range map[int]uint64{0: 0, 4: 1} {
		r := runningRig(t, id)
		r.log = append(r.log, leftRecord(group, 1))
		r.seat(group, false, id, id+1, id+2, spareID)
		r.restart(r.certify())
		r.settle()
		r.expect(r.Replica(group) == nil, "I16: the node is back in epoch 0 of group %d", group)
	}
}

func TestOlderDirectoryDismissesNobody(t *testing.T) {
	r := spareInGroupZero(t)
	before := r.certify()
	r.must(r.edit.Apply(directory.Plan{&directory.CreateGroup{Nodes: []int{spareID, 5, 6, 7}}}))
	r.keeper.Replace(3, rigSigners[spareID])
	r.announce()
	r.hear(0, r.keeper.Epoch.Chain)
	r.member = true // the log knows better in which epoch
	r.restart(before)
	r.settle()
	r.expect(r.Replica(0) != nil && r.Replica(3) != nil, "the node has only the stores %v", slices.Sorted(maps.Keys(r.stores)))
	log, err := ReadLog(History{Records: r.log}.Replay)
	r.must(err)
	r.expect(len(log[0].Joined.Closings.List) == 1, "I16: the log now says that the node joined the first epoch")
}

func TestRetiredGroupIsClosedAndRemoved(t *testing.T) {
	r := runningRig(t, 8)
	r.must(r.edit.Apply(directory.Plan{&directory.RetireGroup{Group: 2}}))
	r.announce()
	r.settle()
	r.expect(!r.open[2] && r.stores[2] == nil, "the store is open: %t, and exists: %t", r.open[2], r.stores[2] != nil)
}

func TestOnlyStoresOfOtherKnownGroupsAreRemoved(t *testing.T) {
	r, own := newRig(t, 4), storage.NewMemRows()
	r.stores = map[uint64]*storage.MemRows{1: own, 2: storage.NewMemRows(), 9: storage.NewMemRows()}
	r.restart(nil)
	r.round(func() {})
	r.expect(len(r.stores) == 3, "the genesis alone has removed a store")
	r.log = nil
	r.restart(r.certify())
	r.settle()
	confirm := func(from int, version uint64) { r.tell(from, 0, &control.Hello{Version: version}); r.settle() }
	for _, from := range []int{0, 0, 1, 5} {
		confirm(from, r.Directory().Version)
	}
	confirm(2, 0)
	confirm(2, r.Directory().Version+1)
	r.expect(len(r.stores) == 3, "a directory that may be old has removed a store")
	confirm(3, r.Directory().Version)
	r.expect(r.stores[1] == own && r.stores[2] == nil && r.stores[9] != nil, "the node has the stores %v", slices.Sorted(maps.Keys(r.stores)))
}

func TestOnlyStoresOfOtherKnownGroupsAreRemovedOnEarlyAnswers(t *testing.T) {
	r, own := newRig(t, 4), storage.NewMemRows()
	r.stores = map[uint64]*storage.MemRows{1: own, 2: storage.NewMemRows()}
	r.restart(r.certify())
	r.round(func() { // before the node has begun to join its group
		for id := range 3 {
			r.Receive(keyOf(id), control.Packet{Body: &control.Hello{Version: r.source.Version}}.Frame(rigCluster))
		}
	})
	r.expect(r.stores[1] == own && r.stores[2] == nil, "the node has the stores %v", slices.Sorted(maps.Keys(r.stores)))
}

func TestRetiredKeyFinishesItsEpochAndKeepsItsRows(t *testing.T) {
	r := newRig(t, 4)
	r.retireOwnKey()
	r.restart(r.certify())
	for _, step := range []func(){func() { r.round(func() {}) }, r.stall, r.settle} {
		step()
		r.expect(r.Halted() == message.ReasonNone, "the key has stopped while its group may need its vote")
	}
	r.reportStep(1)
	r.announce()
	r.settle()
	r.expect(r.Halted() == message.ReasonReplaced && r.stores[1] != nil, "halted: %s; the next key has no rows: %t", r.Halted(), r.stores[1] == nil)
}

func (r *rig) condemnGroupOne() {
	r.must(r.edit.Run(&directory.Condemn{Group: 1}))
	r.announce()
}

// replaceGroupOne starts group 3 from a recovered state that no member has yet.
func (r *rig) replaceGroupOne() {
	r.must(r.edit.Run(&directory.Refound{Group: 1, Successor: 3, Nodes: []int{4, 9, 10, 11}, Base: message.Checkpoint{Seq: 64, Root: wire.Digest{1}},
		Ranges: directory.Everything(), Destroyed: []int{5, 6, 7}}))
	r.announce()
	r.settle()
}

func TestFenceIsSignedOnceItIsDurable(t *testing.T) {
	r := runningRig(t, 4)
	before := r.certify()
	r.condemnGroupOne()
	r.stall()
	r.expect(r.Replica(1) == nil && !r.open[1] && r.fences == nil, "I16: before the sync: fences %v, store open %t", r.fences, r.open[1])
	r.settle()
	r.expect(slices.Equal(r.fences, []uint64{1}), "fences %v", r.fences)
	for _, saved := range []*directory.Update{nil, before} {
		r.restart(saved)
		r.settle()
		r.expect(r.Replica(1) == nil && r.stores[1] != nil, "I16: an older directory has undone the fence, or removed its store")
	}
}

func TestFenceCoversMembersAndTheLearner(t *testing.T) {
	for id, want := range map[int][]uint64{spareID: {1}, 8: nil} {
		r := runningRig(t, id)
		r.seat(1, false, 4, 5, spareID, 8)
		r.announce()
		r.settle()
		r.condemnGroupOne()
		r.settle()
		r.expect(slices.Equal(r.fences, want) && !r.open[1] && r.joiner(1) == nil, "node %d: fences %v, store open %t", id, r.fences, r.open[1])
	}
}

func TestFencedStoreStaysUntilItsSuccessorWorks(t *testing.T) {
	r := runningRig(t, 4)
	before := r.certify()
	r.condemnGroupOne()
	r.settle()
	r.replaceGroupOne()
	r.expect(r.stores[1] != nil, "the old store went before the successor had reported")
	r.expect(r.Replica(3) != nil && len(sentTo[*control.Progress](r, 0)) == 0, "a member without the recovered state has reported")
	r.edit.Report(3, directory.Status{Number: 1})
	r.announce()
	r.settle()
	r.expect(r.stores[1] == nil, "the old store is still there")
	r.restart(before)
	r.settle()
	r.expect(r.stores[1] == nil, "I16: an older directory has brought the node back")
}

func TestLogWithoutASeatIsRefused(t *testing.T) {
	for want, record := range map[error][]byte{wire.ErrMalformed: {recordLeft, 0}, host.ErrNotMember: newRecord(1, 1, nil)} {
		r := newRig(t, 4)
		r.log = [][]byte{record}
		err := r.reopen(nil)
		r.expect(errors.Is(err, want), "got %v, want %v", err, want)
	}
}
