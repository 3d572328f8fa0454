package engine

import (
	"encoding/binary"
	"maps"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// A store loses the root of the second of three partitions. The other two are not affected.
func TestGatherConfinesALostRootToItsPartition(t *testing.T) {
	const last = 8
	slots, store := history(1, last, 3000), storage.NewMemRows()
	r := must(start(t, slots, Options{Store: store}))
	r.advance(last)
	r.stop()
	lost := r.saved.partitions[1]
	store.Delete(binary.BigEndian.AppendUint64(groupKey(spaceNodes, 0), uint64(lost.tree.Address.Segment)<<32|uint64(lost.tree.Address.Offset)))
	for _, witness := range []bool{true, false} {
		if !witness {
			store.Set([]byte(rowstore.DamageKey), []byte{SpaceRows})
		}
		store.Commit(last)
		yielded := map[string]int{}
		g := Gather(&slots[last].head, 0, []rowstore.Store{store}, func(key, _ []byte) { yielded[string(key)]++ })
		for _, key := range slices.Sorted(maps.Keys(slots[last].rows)) {
			want := 1
			if !witness && partitionOf([]byte(key)) == lost.number {
				want = 0
			}
			if lacks := g.Lacks([]byte(key)); yielded[key] != want || lacks != (want == 0) {
				t.Errorf("witness %t: row %x is yielded %d times, want %d; reported as lost: %t", witness, key, yielded[key], want, lacks)
				break
			}
		}
	}
}
