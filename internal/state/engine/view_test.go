package engine

import (
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// viewOf returns a view, and a replica that reads it.
func viewOf(r *replica) (*View, *replica) {
	v := r.View()
	return v, &replica{Engine: v.Rows, t: r.t, slots: r.slots, seq: r.seq}
}

func TestViewsOutliveWritesSavesAndCleaning(t *testing.T) {
	slots := history(7, 48, 600)
	for i, bufferBytes := range []int{1, 1, 40_000, 40_000} {
		var store storage.Store = storage.NewMemRows()
		if i%2 == 0 {
			store = must(openPebble(newDisk(1)))
		}
		r, random := must(start(t, slots, Options{Store: store, BufferBytes: bufferBytes})), rand.New(rand.NewPCG(uint64(i), 4))
		var checks []func()
		for r.seq < 48 {
			r.execute()
			r.SaveUpTo(r.seq)
			r.work(random.IntN(8))
			r.releaseBelow(store.Applied())
			view, reader := viewOf(r)
			checks = append(checks, func() {
				reader.compare(rowStart, rowEnd)
				view.Close()
			})
			if len(checks) > 16 {
				checks[0]()
				checks = checks[1:]
			}
		}
		r.whole()
		r.stop()
		r.Reclaim()
		pinned := len(r.backend.Segments())
		for _, check := range checks {
			check()
		}
		r.Reclaim()
		if left := len(r.backend.Segments()); r.Err() != nil || left >= pinned {
			t.Fatalf("%d of %d segments are left after the views: %v", left, pinned, r.Err())
		}
		closeStore(t, store)
	}
}

func TestAViewOutlivesAStateTransfer(t *testing.T) {
	slots := history(8, 16, 600)
	source, r := must(start(t, slots, Options{Store: storage.NewMemRows()})), must(start(t, slots, Options{Store: storage.NewMemRows()}))
	source.advance(16)
	r.advance(4)
	r.stop()
	view, reader := viewOf(r)
	r.fetch(source.versions[0], -1)
	reader.compare(rowStart, rowEnd)
	view.Close()
	r.whole()
}
