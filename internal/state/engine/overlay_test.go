package engine

import (
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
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

// The ranges that an overlay finds empty must hide no row of its base.
func TestOverlayKeepsItsGaps(t *testing.T) {
	const keys = 2 * gapSteps
	e := must(Open(Options{Store: storage.NewMemRows()}))
	for i := range keys {
		e.Write(Delete, testKey(3*i), nil)
		e.Write(Set, testKey(3*(keys+i)), nil)
	}
	count := func(e *Engine) (rows int) {
		defer e.EndReads()
		e.Scan(rowStart, rowEnd, false, func([]byte, int, func() []byte) bool { rows++; return true })
		return rows
	}
	before, overlay := count(e), e.Overlay()
	for i := range keys {
		overlay.Write(Delete, testKey(3*(keys+i)), nil)
	}
	if scratch, after := count(overlay), count(e); before != keys || scratch != 0 || after != keys {
		t.Errorf("the base has %d rows, the overlay %d, and then the base %d", before, scratch, after)
	}
}
