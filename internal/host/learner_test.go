package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// A salvaged store has a wrong row. It has lost the group's record, and perhaps its note of the slot.
func TestLearnerDistrustsADamagedStoreWithoutARecord(t *testing.T) {
	for _, applied := range []uint64{0, 7} {
		store, _ := storeOfRows(t, "true", 5)
		store.Delete(engine.RecordKey(0))
		store.Set([]byte(rowstore.DamageKey), nil)
		store.Commit(applied)
		l, err := OpenLearner(Options{Config: &message.Config{}, Store: store}, 1)
		if err != nil {
			t.Fatalf("at slot %d: %v", applied, err)
		}
		if !l.state.Partial {
			t.Errorf("at slot %d: the learner would keep the rows without comparing them with the trees", applied)
		}
		l.Close()
	}
}

func TestLearnerDoesNotFetchWhatItHolds(t *testing.T) {
	c := newLongCopy(t, 1)
	defer c.stopLearner()
	c.liar = -1
	c.pass(1, func() {})
	if c.learner.Fetch(c.stable); c.learner.Fetching() {
		t.Errorf("it holds slot %d, and fetches slot %d", c.learner.Held().Seq, c.stable.Seq)
	}
}
