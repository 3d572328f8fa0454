package subscription

import "testing"

func TestTakeClaimsNoRevisionThatItLeavesBehind(t *testing.T) {
	l := &ledger{window: 2 * revisionCost, verified: 9, ready: []Revision{{Number: 2}, {Number: 5}}, cost: 2 * revisionCost}
	for _, want := range []struct{ number, upTo int64 }{{2, 4}, {5, 9}} {
		if got, upTo, _ := l.take(); len(got) != 1 || got[0].Number != want.number || upTo != want.upTo {
			t.Errorf("took %v as all up to %d, want %+v", got, upTo, want)
		}
	}
}
