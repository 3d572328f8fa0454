package exec

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/state/trail"
)

type slotCounter struct {
	trail.Sink
	slots int
}

func (c *slotCounter) Executed(*trail.Slot) { c.slots++ }

func TestAuditGetsNoResultsOfAFailedStore(t *testing.T) {
	l, store, sink := newSolo(t, counter{}), &unreadableRows{MemRows: storage.NewMemRows()}, &slotCounter{}
	rows, err := engine.Open(engine.Options{Store: store})
	if err != nil {
		t.Fatal(err)
	}
	l.state.Rows, l.Audit = rows, sink
	l.done(l.request(1, 1, "a"), "a")
	store.err = errors.New("read error")
	l.batch(l.request(1, 2, "b"))
	if sink.slots != 1 {
		t.Errorf("the audit log got %d slots, want only the first", sink.slots)
	}
}
