package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

func TestFenceEndsAnAbandonedReadLockAndCannotBeOutrun(t *testing.T) {
	x, read := newTable(t, 0, 0), kv.Txn{Then: []kv.Op{get("k")}}
	_, parts := x.transaction(left, right, read, kv.Txn{})
	x.expect(kv.CodeOK, left, parts[0])
	x.wall += twophase.Patience
	if _, answered := x.try(left, puts("k", "v")); answered {
		t.Fatal("I21: a put passes a read lock")
	}
	for range 4 {
		x.expect(kv.CodeOK, left, puts("k", "v"))
		x.wall += 400
		_, again := x.transaction(left, right, read, kv.Txn{})
		x.expect(kv.CodeConflict, left, again[0])
	}
	x.expect(kv.CodeConflict, right, parts[1])
	parts[1].Ticket = 1
	if r := x.expect(kv.CodeOK, right, parts[1]).Reply; r != (kv.RefusalReply{Late: true}) {
		t.Errorf("I20: a fenced part is answered with %+v", r)
	}
}

func TestFenceLeavesNothingInAnUnusedKeyspace(t *testing.T) {
	x := newTable(t, 0, 0)
	x.lock(left, puts("k", "never"))
	before := x.keyspaces()
	x.wall += twophase.Patience
	x.try(left, get("k"))
	x.requireValue(left, "k", "")
	during := x.keyspaces()
	x.wall += twophase.Window + 1000
	if x.batch(); during != before+1 || x.keyspaces() != before {
		t.Errorf("I10: %d keyspaces before the fence, %d with it and %d after it", before, during, x.keyspaces())
	}
}

func TestFenceNeedsAWeakQuorumOfOneEpoch(t *testing.T) {
	x := newTable(t, 0, 0)
	x.batch()
	slot := x.track()
	s := x.state.derived.control.beginCommits(slot)
	slot.commits, slot.env = s, x.env(slot)
	var flood []twophase.Notice
	for i := range int64(2 * control.MaxNotices) {
		flood = append(flood, twophase.Notice{Link: twophase.Link{ID: twophase.ID{Deadline: x.wall + i}, From: "left", To: "right"}, Kind: twophase.Fence})
	}
	seat := func(epoch uint64, index int) twophase.Seat {
		return twophase.Seat{Group: 1, Epoch: epoch, Size: 4, Index: index}
	}
	for _, by := range []twophase.Seat{seat(0, 1), seat(1, 0), seat(1, 0)} {
		s.witnessFences(flood[:1], by)
	}
	s.witnessFences(flood[1:], seat(1, 3))
	raw, _ := slot.groupSessions().Get([]byte{rowFenceStatements, 3})
	if err := codec.Decode(raw, new(fenceStatements)); err != nil || len(s.sent) > 0 || len(slot.usages) > 0 {
		t.Fatalf("I13: single members have caused %d notices and used %d keyspaces: %v", len(s.sent), len(slot.usages), err)
	}
	if s.witnessFences(flood[:1], seat(1, 2)); len(s.sent) != 1 || s.sent[0].Kind != twophase.Fenced {
		t.Errorf("two members have caused %v", s.sent)
	}
}

func TestPartThatMustHoldLocksNothingIfItDoesNot(t *testing.T) {
	x, op := newTable(t, 0, 0), puts("k", "v")
	x.expect(kv.CodeOK, left, op)
	op.Compares = []kv.Compare{kv.Absent([]byte("k"))}
	_, parts := x.transaction(left, right, op, kv.Txn{})
	parts[0].Ticket, parts[0].MustHold = 1, true
	if r := x.expect(kv.CodeOK, left, parts[0]).Reply; x.Ledger(left).Locked() || r != (kv.RefusalReply{Stale: true}) {
		t.Errorf("it is answered with %+v", r)
	}
}

func TestFencesWaitOnceTheirSlotIsFull(t *testing.T) {
	x := newTable(t, 0, 0)
	x.batch()
	slot := x.track()
	s := x.state.derived.control.beginCommits(slot)
	slot.commits, slot.env, slot.cost = s, x.env(slot), maxCost+1
	fence := twophase.Notice{Link: twophase.Link{ID: twophase.ID{Deadline: x.wall}, From: "left", To: "right"}, Kind: twophase.Fence}
	s.witnessFences([]twophase.Notice{fence}, twophase.Seat{Group: 1, Size: 1})
	if len(s.sent) > 0 || len(slot.usages) > 0 {
		t.Errorf("a full slot has sent %d notices and used %d keyspaces", len(s.sent), len(slot.usages))
	}
}
