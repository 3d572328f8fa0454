package engine

import (
	"runtime"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// An idle replica frees its tree segments, and a power loss meanwhile leaves the state whole.
func TestPowerLossWhileDefragmenting(t *testing.T) {
	testenv.FullTier(t)
	slots, disk := history(2, 20, 160), newDisk(1)
	store := must(openPebble(disk))
	r := must(start(t, slots, Options{Store: store}))
	r.advance(20)
	r.stop()
	saved := must(store.Flush())
	closeStore(t, store)
	crashAtEveryStep(t, disk, func(store *storage.PebbleRows) error {
		r := must(start(t, slots, Options{Store: store}))
		defer r.stop()
		d := r.Defragment(wire.Digest{}, 0)
		for state := d.Step(); state != DefragDone && r.Err() == nil; state = d.Step() {
			if runtime.Gosched(); state == DefragNeedsVersion {
				r.stop()
				r.checkpoint(false)
				r.SaveUpTo(r.seq)
				r.work(-1)
			}
		}
		if r.Err() == nil && (r.backend.Segments()[0].Number == 1 || store.Reclaimable() > 0) {
			t.Errorf("segments %v remain, and %d bytes wait for deletion", r.backend.Segments(), store.Reclaimable())
		}
		return r.Err()
	}, func(store *storage.PebbleRows) {
		r := must(start(t, slots, Options{Store: store}))
		if r.whole(); r.seq != saved {
			t.Fatalf("the state is at slot %d, want %d", r.seq, saved)
		}
		r.stop()
	})
}

// A version that was frozen before the deletions were saved keeps the deleted rows on disk.
func TestDefragmentationWaitsForVersionsFrozenMeanwhile(t *testing.T) {
	r := must(start(t, nil, Options{Store: storage.NewMemRows()}))
	r.stop()
	d := r.Defragment(wire.Digest{}, 0)
	var versions []*Version
	for seq := range uint64(2) {
		v := r.Freeze(seq+1, []byte("record"))
		r.Hash(v, false, nil, func(wire.Digest) {})
		versions = append(versions, v)
	}
	for _, v := range versions {
		if r.work(-1); d.Step() != DefragNeedsVersion {
			t.Fatalf("the rows are compacted before slot %d is saved", v.seq)
		}
		r.SaveUpTo(v.seq)
		r.work(-1)
		r.Release(v)
	}
	if d.Step() == DefragNeedsVersion {
		t.Error("a third version is awaited")
	}
}
