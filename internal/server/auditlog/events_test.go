package auditlog

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/kv"
)

func TestEventsOfEachClientHaveItsKey(t *testing.T) {
	withRig(t, func(r *rig) {
		r.open()
		var want []string
		for _, client := range [][32]byte{{1}, {2}} {
			r.Observed(0, trail.Event{Kind: trail.StateRead, Client: client, Number: 9})
			want = append(want, fmt.Sprintf(`"client":"%x","kind":"state-read"`, client))
		}
		r.Close()
		r.require("", want...)
	})
}

func TestEventsOutliveTheirBuffers(t *testing.T) {
	withRig(t, func(r *rig) {
		r.open()
		r.settle()
		e := operation(putA, nil)
		r.Observed(0, e)
		clear(e.Op)
		clear(e.Result)
		r.Close()
		r.require("", `"kind":"put","key":"a","outcome":"denied"`)
	})
}

func TestEventsThatPanicKeepTheirPlace(t *testing.T) {
	withRig(t, func(r *rig) {
		r.open()
		r.Executed(&trail.Slot{Seq: 1, Events: []trail.Event{{Kind: 255}, operation(putA, kv.PutReply{})}})
		r.Close()
		r.require("0/1.0 0/1.1", `"n":0,"kind":"unknown","outcome":"unknown"}`)
	})
}

func TestEventsNeverOvertakeAnOverflow(t *testing.T) {
	q := newQueue(entryBytes, options(t).Log)
	add := func(seq uint64) { q.addOrdered(entry{Slot: &trail.Slot{Seq: seq}}) }
	add(1)
	q.take()
	add(2)
	q.release()
	add(3)
	if first := q.take()[0]; first.gap != overflow {
		t.Errorf("slot %d comes before the gap", first.Seq)
	}
}

func TestEventsWithinAGapAreNoRewind(t *testing.T) {
	withRig(t, func(r *rig) {
		r.open()
		r.Transferred(0, 4)
		r.Close()
		r.open() // the fetched state was not saved
		r.Executed(&trail.Slot{Seq: 2, Time: 10, Events: []trail.Event{operation(putA, kv.PutReply{})}})
		r.Close()
		r.require("0/1-4:state-transfer")
	})
}

func TestEventsThatReplaceOnlyTheLastSlotAreARewind(t *testing.T) {
	withRig(t, func(r *rig) {
		for _, agreed := range []int64{10, 20} {
			r.open()
			r.Executed(&trail.Slot{Seq: 1, Time: agreed, Events: []trail.Event{operation(putA, kv.PutReply{})}})
			r.Close()
		}
		r.require("0/1.0 0/1.0", `"kind":"rewind","first":1}`)
	})
}

func TestEventsOfACancelProveNoUser(t *testing.T) {
	if provesUser(kv.Cancel{}) {
		t.Error("a cancel needs no login, so its user is only claimed")
	}
}
