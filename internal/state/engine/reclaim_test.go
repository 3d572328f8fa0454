package engine

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

func (r *replica) treeBytes() int { return int(r.segmentBytes()) }

// A version that a peer keeps fetching holds on to its own segments, and to no later one.
func TestPinnedVersionKeepsOnlyItsOwnSegments(t *testing.T) {
	const pinAt, slots = 20, 300
	all := history(1, slots, 400)
	for name, open := range map[string]func() storage.Store{
		"files": func() storage.Store { return must(openPebble(newDisk(1))) },
		"rows":  func() storage.Store { return storage.NewMemRows() },
	} {
		t.Run(name, func(t *testing.T) {
			free, r := must(start(t, all, Options{Store: storage.NewMemRows(), BufferBytes: 128 << 10})), must(start(t, all, Options{Store: open(), BufferBytes: 128 << 10}))
			r.advance(pinAt)
			pinned, own, peak := r.versions[0], r.treeBytes(), 0
			r.versions = nil
			for seq := pinAt; seq <= slots; seq++ {
				free.advance(seq)
				r.advance(seq)
				peak = max(peak, free.treeBytes())
			}
			held := r.treeBytes()
			if held > own+2*peak {
				t.Errorf("the trees take %d bytes: the pinned version had %d, and an engine without it at most %d", held, own, peak)
			}
			for _, root := range pinned.trees.roots() {
				if err := packed.Verify(r.backend, *root); err != nil {
					t.Errorf("the pinned version lost a node: %v", err)
				}
			}
			r.Release(pinned)
			if r.Reclaim(); r.treeBytes() >= held {
				t.Errorf("the trees still take %d bytes after the release", held)
			}
			r.whole()
			r.stop()
			closeStore(t, r.o.Store.(storage.Store))
		})
	}
}

// Reclaim does not wait in the queue of jobs, so it must spare a retired version that one of them reads.
func TestReclaimSparesRetiredVersion(t *testing.T) {
	r := must(start(t, history(1, 100, 400), Options{Store: storage.NewMemRows(), BufferBytes: 128 << 10}))
	r.advance(20)
	retired := r.versions[0]
	r.versions = nil
	r.advance(100)
	r.Retire(retired)
	r.Reclaim()
	r.compareVersion(retired)
	held := r.treeBytes()
	r.Release(retired)
	if r.Reclaim(); r.treeBytes() >= held {
		t.Error("the version held no segment of its own")
	}
}

// A backlog of garbage is cleaned over several checkpoints, so that none of them copies most of the trees.
func TestCleaningABacklogIsPaced(t *testing.T) {
	const keys = 15_000
	r, random := must(start(t, nil, Options{Store: storage.NewMemRows(), BufferBytes: 1 << 20})), rand.New(rand.NewPCG(1, 1))
	checkpoint := func(overwrites int) (written int) {
		for range overwrites {
			r.Write(Set, testKey(random.IntN(keys)), fmt.Append(nil, r.seq))
		}
		r.seq++
		before, v := r.treeBytes(), r.Freeze(r.seq, nil)
		r.Hash(v, true, nil, func(wire.Digest) { written = r.treeBytes() - before; r.SaveUpTo(r.seq) })
		r.work(-1)
		r.Release(v)
		return written
	}
	for i := range keys {
		r.Write(Set, testKey(i), nil)
	}
	live := checkpoint(0)
	c := &r.builder.cleaner
	c.due = math.MaxInt64
	for r.treeBytes() < 2*live {
		checkpoint(20)
	}
	c.due, c.backend = 0, boundedBackend{r.backend, 0}
	if written := checkpoint(1); written > live/16 {
		t.Fatalf("a checkpoint wrote %d bytes to a full disk, for %d live ones", written, live)
	}
	c.restart()
	c.backend, c.minStep = boundedBackend{r.backend, int64(live)}, int64(live/16)
	for range 16 {
		if written := checkpoint(1); written > live/4 {
			t.Fatalf("one checkpoint wrote %d bytes for %d live ones", written, live)
		}
	}
	if size, err := r.treeBytes(), r.Verify(); err != nil || size > live*3/2 {
		t.Errorf("%d bytes remain for %d live ones: %v", size, live, err)
	}
}

// boundedBackend has space for so many bytes of copies.
type boundedBackend struct {
	rowstore.Backend
	spare int64
}

func (b boundedBackend) SpareBytes() (bytes int64, known bool) { return b.spare, true }

func TestAViewKeepsItsVersionInUse(t *testing.T) {
	r := reclaimer{saved: 9, viewed: []uint64{4, 7}}
	if oldest := r.oldest(); oldest != 4 {
		t.Errorf("the oldest version in use is %d, although a view reads version 4", oldest)
	}
}
