package engine

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// storeOfOneRow returns a store whose only row is a largeValue.
func storeOfOneRow(t *testing.T, fill byte) *storage.MemRows {
	store := storage.NewMemRows()
	must(start(t, nil, Options{Store: store})).saveLargeValue(Add, fill)
	return store
}

// The forger has rewritten the row and its tree alike, with valid checksums, and kept the certified root.
func TestVerifyRefusesATreeThatMatchesForgedRows(t *testing.T) {
	honest, store := must(Open(Options{Store: storeOfOneRow(t, 1)})), storeOfOneRow(t, 2)
	if err := honest.Verify(); err != nil {
		t.Fatal(err)
	}
	forged := must(Open(Options{Store: store})).saved
	forged.partitions[0].tree.Digest = honest.saved.partitions[0].tree.Digest
	store.Set(groupKey(spaceTrees, 0), forged.encode(false))
	if err := must(Open(Options{Store: store})).Verify(); !errors.Is(err, rowstore.ErrCorrupt) {
		t.Errorf("got %v", err)
	}
}

func TestOpenRefusesInvalidRoots(t *testing.T) {
	store := storeOfOneRow(t, 1)
	roots, _ := store.Get(groupKey(spaceTrees, 0))
	store.Set(groupKey(spaceTrees, 0), bytes.Clone(roots[:len(roots)-1]))
	if _, err := Open(Options{Store: store}); !errors.Is(err, rowstore.ErrCorrupt) {
		t.Errorf("got %v", err)
	}
}

func TestRowThatContradictsItsTreeIsNotReturned(t *testing.T) {
	for name, corrupt := range map[string]func(*storage.MemRows){
		"missing":   func(s *storage.MemRows) { s.Delete(testKey(1)) },
		"truncated": func(s *storage.MemRows) { s.Set(testKey(1), largeValue(1)[1:]) },
	} {
		store := storeOfOneRow(t, 1)
		corrupt(store)
		e := must(Open(Options{Store: store}))
		if value, ok := e.Borrow(testKey(1)); ok || value != nil || !errors.Is(e.Err(), ErrMismatch) {
			t.Errorf("a %s row reads as %d bytes: %v", name, len(value), e.Err())
		}
	}
}

func TestLostSpilledValueIsNotSavedAsAnEmptyRow(t *testing.T) {
	store := storage.NewMemRows()
	r := must(start(t, nil, Options{Store: store, BufferBytes: 1}))
	r.Write(Add, testKey(1), make([]byte, maxUnspilled+1))
	lose := r.Local()
	lose.DeleteRange(spaceBounds(spaceSpill, 0))
	lose.Commit()
	r.EndSlot(1, nil)
	r.Hash(r.Freeze(1, nil), true, nil, func(wire.Digest) {})
	r.SaveUpTo(1)
	r.work(-1)
	if _, saved := store.Get(testKey(1)); saved || !errors.Is(r.Err(), ErrMismatch) {
		t.Errorf("the row is saved: %t; the error is %v", saved, r.Err())
	}
}

// With slot 14 stable, a migration undoes slots 16 to 14, and applies the journal of slots 9 to 13 to the trees.
func TestMigrationRefusesACorruptFirstLayout(t *testing.T) {
	slots := history(5, 16, 100)
	journal := func(slot uint64) []byte { return SlotKey(spaceOldJournal, 0, slot) }
	unrecorded := slices.Clone(slots)
	unrecorded[13].head.Record = nil
	for name, x := range map[string]struct{ key, value []byte }{
		"the first unstable slot":   {journal(15), []byte{1}},
		"a slot to undo":            {journal(16), []byte{1}},
		"a slot to apply":           {journal(10), []byte{1}},
		"no record to roll back to": {journal(14), oldJournal(unrecorded, 14, 13)},
		"the roots":                 {groupKey(spaceTrees, 0), []byte{1}},
	} {
		store := storage.NewMemRows()
		writeFirstLayout(t, store, slots)
		store.Set(x.key, x.value)
		if _, err := Open(Options{Store: store, Stable: 14}); !errors.Is(err, rowstore.ErrCorrupt) || !hasFirstLayout(store, 0) {
			t.Errorf("%s: got %v; the first layout remains: %t", name, err, hasFirstLayout(store, 0))
		}
	}
}
