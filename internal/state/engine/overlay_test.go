package engine

import (
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/storage"
)

// An overlay gives the rows and write costs of the next slot, and its base keeps those of the last.
func TestOverlay(t *testing.T) {
	const keys, length = 400, 30
	for seed, buffer := range []int{1, 0} {
		slots, random := history(uint64(seed), length, keys), rand.New(rand.NewPCG(1, 2))
		r := must(start(t, slots, Options{Store: storage.NewMemRows(), BufferBytes: buffer}))
		for r.seq < length {
			next := slots[r.seq+1]
			next.checkpoint = false
			overlay := &replica{Engine: r.Overlay(), t: t, slots: []slot{slots[r.seq], next}}
			overlay.execute()
			for _, x := range []*replica{overlay, r} {
				x.compare(rowStart, rowEnd)
				for i := range keys {
					x.compareFirst(testKey(i), random.IntN(2))
				}
				x.EndReads()
			}
			r.execute()
			r.SaveUpTo(r.seq - min(r.seq, random.Uint64N(8)))
			r.work(random.IntN(8))
		}
		r.whole()
		r.stop()
	}
}
