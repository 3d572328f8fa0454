package events

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/lab/bulletin"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/machine"
)

func TestLargeEventsAreCompactedInStepsAndNotScannedForASubscription(t *testing.T) {
	const size = 64 << 10
	b := newBoard(t)
	b.post("other", historyBytes/size+1, size)
	if b.subscribes(1) || !b.subscribes(10) {
		t.Error("a subscription must open exactly if its history is within the bound")
	}
	more := bulletin.Log.Compact(b, func(machine.Event) bool { return true })
	if oldest, _ := bulletin.Log.Oldest(b); !more || oldest.Position != 17 {
		t.Errorf("one call of Compact leaves the events from %d on; more: %t", oldest.Position, more)
	}
}

// indirect lets everybody follow while the row "rule" names a row that does not exist, from the second version of its logic on.
type indirect struct{ bulletin.Machine }

func (indirect) MayFollow(rows machine.Rows, _ machine.Call, _ string) bool {
	name, _ := rows.Get([]byte("rule"))
	_, closed := rows.Get(name[:1])
	return !closed && machine.MachineVersionOf(rows) == 2
}

// MachineVersion serves machine.MachineVersionOf.
func (*hubbedBoard) MachineVersion() int { return 2 }

func TestASubscriptionEndsWhenItsRuleComesToDependOnOtherRows(t *testing.T) {
	r, q := newHubbedBoard(t), Query{From: 1, Topics: []string{"a"}}
	r.source = SourceOf(indirect{})
	r.Set([]byte("rule"), []byte("x"))
	r.open(auth.PublicKey{1}, 0, q)
	r.Set([]byte("rule"), []byte("y")) // a write to y would go unnoticed
	r.hub.EndSlot(false)
	r.Set([]byte("rule"), make([]byte, 64*maxConsultedCost))
	r.open(auth.PublicKey{1}, 1, q)
	if s := r.hub.Stats(); s.Ended[subscription.RightsChanged] != 1 || s.Refused != 1 {
		t.Errorf("got %+v, want one subscription ended, and one refused for the size of its rule's row", s)
	}
}
