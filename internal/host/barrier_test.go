package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// TestWhatIsRepeatedIsSynced: what is sent again asks for no sync, but may stand
// behind a vote whose record starts none (D3): it must not wait for ever.
func TestWhatIsRepeatedIsSynced(t *testing.T) {
	l := newLone(t)
	f := l.request(1, 1, 0, "a")
	l.host.eff.Records = append(l.host.eff.Records, []byte("a vote"))
	l.host.apply()
	if l.host.NeedsSync() {
		t.Fatal("a record alone starts a sync")
	}
	l.host.eff.Sends = append(l.host.eff.Sends, message.Send{To: message.ToAll, Frame: f})
	l.host.apply()
	if l.host.Waiting() != 1 || !l.host.NeedsSync() {
		t.Fatalf("I9: %d frames wait for a sync that nobody starts", l.host.Waiting())
	}
	l.host.Synced(uint64(len(l.log.records)))
	if l.host.Waiting() != 0 {
		t.Fatal("the frame still waits")
	}
}

func TestStalledDiskHoldsBackBoundedSends(t *testing.T) {
	b, released := syncBarrier{log: &memLog{}}, 0
	b.appendOwn([]byte("a record"))
	for range 2 * mostGates {
		if sends := b.persist(&pbft.Effects{Sends: []message.Send{{To: message.ToAll}}}); sends != nil {
			t.Fatal("a frame leaves before the record is durable")
		}
	}
	b.synced = b.last
	if b.release(func(sends []message.Send) { released += len(sends) }); released != mostGates {
		t.Errorf("I7: %d frames have waited, want %d", released, mostGates)
	}
}
