package host

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// A backup sees slots commit but gets no batches, and its peers lack the memory to keep them.
// Then the primary fails, so the next view needs that backup [I9].
func TestBackupCatchesUpBeyondASmallArchive(t *testing.T) {
	catchUpBeyondArchive(t, func(m *seat) { m.host.Plane().SetJournal(16 << 20) })
}

// Each start and each epoch has a new replica, which must get the limit too.
func TestNewReplicaHasTheArchiveLimit(t *testing.T) {
	testenv.FullTier(t)
	catchUpBeyondArchive(t, func(m *seat) {
		m.journal = 16 << 20
		m.start(true, nil)
		m.s.run(20)
	})
}

func catchUpBeyondArchive(t *testing.T, limit func(*seat)) {
	s := newSquad(t)
	for _, m := range s.all {
		limit(m)
		m.host.exec.Machine = filler(false)
	}
	late := s.all[3]
	s.lost = func(x letter) bool {
		return x.to == late.signer.Public() && message.Kind(x.frame.Kind) == message.KindBatch
	}
	for range 17 {
		s.put(strings.Repeat("x", 1<<20))
	}
	s.run(300) // to a stable checkpoint
	s.lost, s.all[0].cut = nil, true
	s.run(600) // the backup's status requests have backed off
	s.put("last")
	if late.host.Transfers().Installed == 0 {
		t.Error("I7: the backup has replayed slots that its peers had no memory for")
	}
}

// A node shrinks each replica's share of its memory when it joins another group.
func TestSmallerJournalLimitsTheWriteBuffers(t *testing.T) {
	const journal = 1 << 20
	h := newLone(t).host
	h.Plane().SetJournal(journal)
	for i := range byte(64) {
		h.state.Rows.Write(engine.Set, longCopyKey(int(i)), bytes.Repeat([]byte{i}, journal/8))
	}
	if _, size := h.state.Rows.Buffered(); size > 2*journal {
		t.Errorf("I7: the buffers hold %d bytes", size)
	}
}
