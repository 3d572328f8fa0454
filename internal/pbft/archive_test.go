package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// The peers are silent, so the replica would like to keep every slot for them [I7].
func TestArchiveKeepsToItsLimit(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	r.eff, r.offers.enabled = &Effects{}, true
	r.LimitArchive(20 << 20)
	almostMiB := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Number: 1}, [][]byte{make([]byte, 1<<20-1<<10)})
	expect := func(executed, stable, oldest message.Seq, when string) {
		t.Helper()
		for seq := r.exec.ordered + 1; seq <= executed; seq++ {
			r.deliver(seq, wire.Digest{}, &content.Batch{Bodies: []*message.Request{almostMiB}})
		}
		r.adopt(w.stable(stable))
		if r.store.Executed(oldest) == nil || r.store.Executed(oldest-1) != nil {
			t.Fatalf("%s, the archive has %d slots up to %d, want those from %d on", when, r.store.Usage().Archived, executed, oldest)
		}
	}
	expect(32, 32, 13, "at a stable checkpoint")
	expect(40, 32, 21, "as newer slots arrive")
	expect(64, 32, 33, "D4: with more than the limit above the stable checkpoint")
	expect(64, 64, 45, "at the next checkpoint")
	if r.Carry(32, &Effects{}) {
		t.Fatal("D4: the log may be truncated although only it has slots that the rows lack")
	}
	expect(96, 96, 57, "after a slow flush")
	if !r.Carry(64, &Effects{}) {
		t.Fatal("a flush that always takes a checkpoint interval never lets the log be truncated")
	}
	expect(97, 96, 78, "after the truncation")
}

// A disk that stalls for long must not make the limit grow without bound, and then overflow to nothing.
func TestArchiveLimitSurvivesManyFailedCarries(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	r.eff, r.offers.enabled = &Effects{}, true
	r.LimitArchive(content.ArchiveSize)
	mib := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Number: 1}, [][]byte{make([]byte, 1<<20)})
	checkpoint := func(stable message.Seq) {
		for seq := r.exec.ordered + 1; seq <= stable; seq++ {
			r.deliver(seq, wire.Digest{}, &content.Batch{Bodies: []*message.Request{mib}})
		}
		r.adopt(w.stable(stable))
	}
	checkpoint(32)
	for range 100 {
		if r.PrepareCarry(0) {
			t.Fatal("D4: the log may be truncated although only it has slots that the rows lack")
		}
	}
	checkpoint(64)
	if !r.Carry(32, &Effects{}) {
		t.Error("after many failures, the archive no longer lasts for a flush of one checkpoint interval")
	}
}
