package engine

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// A saved version serves its rows without any buffer, whatever is saved after it. It may
// also be released at any point of its save, and then leaves no snapshot open.
func TestSavedVersionFreesItsBuffers(t *testing.T) {
	slots := history(5, 12, 400)
	for halves := range 40 {
		store := must(openPebble(newDisk(1)))
		r := must(start(t, slots, Options{Store: store, BufferBytes: 8000}))
		for r.seq < 8 {
			r.execute()
		}
		r.SaveUpTo(8)
		r.work(halves)
		kept := r.versions[len(r.versions)-1]
		r.releaseBelow(8)
		r.versions = nil
		r.advance(12)
		if r.compareVersion(kept); kept.own != nil || kept.buffers != nil {
			t.Fatal("a saved version holds buffers")
		}
		r.Release(kept)
		r.stop()
		closeStore(t, store)
	}
}

// When a checkpoint rewrites every leaf, its own save removes the old ones from the disk,
// and reads work at every point of that save.
func TestSaveDeletesDeadSegments(t *testing.T) {
	const keys = 15_000
	disk := newDisk(1)
	store := must(openPebble(disk))
	r := must(start(t, nil, Options{Store: store, BufferBytes: 1 << 20}))
	r.Write(Set, testKey(keys), nil)
	var live int64
	for seq := range uint64(5) {
		for i := range keys {
			r.Write(Set, testKey(i), fmt.Append(nil, seq))
		}
		v := r.Freeze(seq+1, nil)
		r.versions = append(r.versions, v)
		r.Hash(v, true, nil, func(wire.Digest) {
			if old := r.versions[0]; old != v { // as the host does
				r.Retire(old)
				r.o.Run(func() { old.Node(0, 0, testKey(0)) }, func() { r.releaseBelow(seq + 1) })
			}
			r.SaveUpTo(seq + 1)
		})
		for len(r.jobs) > 0 {
			r.work(1)
			r.tiersChanged() // so that no cursor remembers the leaf
			if _, ok := r.Length(testKey(keys)); !ok {
				t.Fatalf("checkpoint %d: a row is missing: %v", seq, r.Err())
			}
		}
		_, size := treeFiles(disk)
		if seq == 0 {
			live = size
		} else if size > live*5/4 {
			t.Fatalf("checkpoint %d: %d bytes of files for %d live ones", seq, size, live)
		}
	}
	r.stop()
	closeStore(t, store)
}
