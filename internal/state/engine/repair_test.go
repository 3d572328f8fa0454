package engine

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// A store loses the root of one tree, and a row of another. It fetches no leaf and no other row.
func TestRepairFetchesOnlyWhatIsDamaged(t *testing.T) {
	const last = 8
	slots, store := history(1, last, 3000), storage.NewMemRows()
	peer, r := must(start(t, slots, Options{Store: storage.NewMemRows()})), must(start(t, slots, Options{Store: store}))
	peer.advance(last)
	r.advance(last)
	r.stop()
	root := r.saved.partitions[1].tree
	store.Delete(binary.BigEndian.AppendUint64(groupKey(spaceNodes, 0), uint64(root.Address.Segment)<<32|uint64(root.Address.Offset)))
	key, _, _ := store.First(rowStart, len(testKey(0))-1)
	store.Set(key, []byte("outdated"))
	for _, space := range []byte{spaceRecord, spaceTrees, SpaceRows} {
		store.Set([]byte(rowstore.DamageKey), []byte{space})
		if _, certain := SurvivingHead(store, 0); certain != (space == SpaceRows) {
			t.Errorf("with doubts about space %d, the head is certain: %v", space, certain)
		}
	}
	head, _ := SurvivingHead(store, 0)
	r = must(start(t, slots, Options{Store: store, Partial: true, Repairing: true}))
	im, nodes, rows := r.Import(head), 0, 0
	for tree, wanted, complete := im.Wanted(8); !complete; tree, wanted, complete = im.Wanted(8) {
		for _, w := range slices.Clone(wanted) {
			nodes++
			if !im.TakeNode(w.Digest, peer.Stored().Node(tree, w.Level, w.Lo)) {
				t.Fatal("the peer's node was refused")
			}
		}
	}
	im.BeginRepair()
	over := false
	for ; !over && r.Err() == nil; r.work(-1) {
		im.Search(func(f Found) {
			over = f.Over
			for i, row := range f.Missing {
				rows += im.TakeRows(f.Missing[i:], [][]byte{peer.Stored().Row(row.Key)})
			}
		})
	}
	im.Install(last, head.Record)
	if root.Level != 1 || nodes != 1 || rows != 1 || Damaged(store) {
		t.Errorf("fetched %d nodes below level %d and %d rows; still damaged: %v", nodes, root.Level, rows, Damaged(store))
	}
	r.whole()
}

func TestClearLeavesNothingOfADamagedStore(t *testing.T) {
	slots, store := history(1, 4, 100), must(openPebble(newDisk(1)))
	r := must(start(t, slots, Options{Store: store}))
	r.advance(4)
	r.stop()
	store.Set([]byte(rowstore.DamageKey), []byte{SpaceRows})
	store.Commit(store.Applied())
	must(start(t, slots, Options{Store: store, Partial: true})).Clear()
	rows := 0
	store.Scan(RecordKey(0), rowEnd, func(_, _ []byte) bool { rows++; return true })
	if rows > 0 || store.Applied() != 0 || Damaged(store) {
		t.Errorf("the store has %d rows at slot %d; still damaged: %t", rows, store.Applied(), Damaged(store))
	}
	if err := store.Close(); err != nil {
		t.Error(err)
	}
}
