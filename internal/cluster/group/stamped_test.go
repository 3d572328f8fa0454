package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

func TestStampedSinceFollowsUpgradesAndLosses(t *testing.T) {
	e := &Env{Control: storage.NewMemRows(), Protocol: protocol.V7, Seq: 1}
	slot := func(time, present int64, during func(*State)) int64 {
		s := &State{Policy: &directory.Policy{}}
		read(e, rowStamped, &s.stamped)
		if e.Seq, e.Time, e.Present = e.Seq+1, time, present; during != nil {
			during(s)
		}
		s.End(e, false)
		return s.StampedSince(nil)
	}
	for i, step := range []struct {
		bump          machine.Bump
		time, present int64
		during        func(*State)
		want          int64
	}{
		{time: 10, present: 10},
		{time: 20, present: 20, during: func(s *State) { s.Policy.Protocol, e.Protocol = protocol.V8, protocol.V8 }, want: 20},
		{time: 30, present: 30, want: 20},
		{bump: machine.Bump{To: 100}, time: 30}, // the null batch does not say when the recovery has ended
		{time: 40, present: 40, want: 40},
		{time: 50, present: 50, during: func(s *State) { s.jump(e, nil) }, want: 50},
	} {
		if BumpFloor(e, step.bump); slot(step.time, step.present, step.during) != step.want {
			t.Fatalf("step %d does not leave the time %d", i, step.want)
		}
	}
}

func TestLastPageCarriesStampedSince(t *testing.T) {
	for _, sent := range []chunk{{last: true, stamped: 7}, {last: true, skipped: 5, stamped: 7}, {last: true, skipped: 5}} {
		var k chunk
		if err := codec.Decode(sent.encode(), &k); err != nil || k.skipped != sent.skipped || k.stamped != sent.stamped {
			t.Errorf("%+v decodes as %+v, %v", sent, k, err)
		}
	}
	for _, invalid := range []stampedSince{0, -1} {
		raw := (&chunk{last: true, skipped: 5}).encode()
		if codec.Decode(append(raw, codec.Encode(&invalid)...), &chunk{}) == nil {
			t.Errorf("the time %d decodes", invalid)
		}
	}
}

func TestOnlyAMoveAfterTheUpgradePassesOnItsTime(t *testing.T) {
	for started, want := range map[int64]stampedSince{19: 0, 20: 0, 21: 20} {
		s := &State{stamped: 20}
		s.Orders.Move.Started = started
		if got := s.stampedForTarget(); got != want {
			t.Errorf("a move that began at %d passes on %d, want %d", started, got, want)
		}
	}
	if k := (chunk{last: true, stamped: 20}); k.fits(protocol.V7) || !k.fits(protocol.V8) {
		t.Error("a target must take that time exactly if it has timestamps")
	}
}
