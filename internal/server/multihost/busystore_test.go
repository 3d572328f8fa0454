package multihost

import (
	"bytes"
	"slices"
	"testing"
)

func (r *rig) freeStores() {
	r.busy = nil
	r.round(r.StoreFreed)
}

func (r *rig) recordsOf(group uint64) [][]byte {
	log, err := ReadLog(History{Records: r.log}.Replay)
	r.must(err)
	return log[group].Records
}

func TestHostWithABusyStoreStartsLateFromTheSameLog(t *testing.T) {
	for _, crashed := range []bool{false, true} {
		for busy := range uint64(2) {
			r := runningRig(t, 1, 1, 5, 6, 7)
			var err error
			r.log, err = r.Carry(History{Records: r.log}.Replay)
			r.must(err)
			before := r.recordsOf(busy)
			r.busy, r.crashed = []uint64{busy}, crashed
			r.restart(r.source.Export())
			r.settle()
			r.expect(r.Recovering(busy) && r.joiner(busy) == nil && r.Replica(1-busy) != nil, "not exactly group %d waits for its store", busy)
			r.expect(r.LogComplete() != crashed, "crashed: %t, and a stop would count as clean: %t", crashed, r.LogComplete())

			r.log, err = r.Carry(History{Records: r.log}.Replay)
			r.must(err)
			r.Carried(uint64(len(r.log)))
			r.expect(len(before) > 0 && slices.EqualFunc(r.recordsOf(busy), before, bytes.Equal), "a truncation has changed the %d records of group %d", len(before), busy)

			r.freeStores()
			r.expect(r.Replica(busy) != nil && r.LogComplete(), "group %d has not started", busy)
			r.expect(r.starts[len(r.starts)-1].Clean != crashed, "crashed: %t, and the host was told otherwise", crashed)
		}
	}
}

func TestBusyStoreIsRemovedLater(t *testing.T) {
	r := runningRig(t, 4)
	r.busy = []uint64{1}
	r.seat(1, true, spareID, 5, 6, 7)
	r.announce()
	r.settle()
	r.expect(r.Replica(1) == nil && r.stores[1] != nil, "the node has not left, or the store is gone")
	r.freeStores()
	r.expect(r.stores[1] == nil, "the store is still there")
}

func TestLearnerWaitsForABusyStore(t *testing.T) {
	r := runningRig(t, spareID)
	r.busy = []uint64{0}
	r.seat(0, false, 0, 1, 2, spareID)
	r.announce()
	r.settle()
	r.freeStores()
	r.expect(r.open[0], "the node is not a learner")
}
