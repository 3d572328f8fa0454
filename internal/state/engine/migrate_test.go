package engine

import (
	"crypto/sha256"
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// oldJournal encodes a slot as the first layout did.
func oldJournal(slots []slot, seq, mark int) []byte {
	keys := map[string]bool{}
	for _, w := range slots[seq].writes {
		keys[string(w.key)] = true
	}
	var w wire.Writer
	w.U64(uint64(mark))
	w.Bytes(slots[mark].head.Record)
	w.Bool(slots[seq].boundary)
	w.U32(uint32(len(keys)))
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		w.U16(0)
		w.Bytes([]byte(key))
		value, ok := slots[seq].rows[key]
		if w.Bool(!ok); ok {
			w.Raw(new(sha256.Sum256(value))[:])
			w.U64(uint64(len(value)))
		}
		value, ok = slots[seq-1].rows[key]
		if w.Bool(ok); ok {
			w.Bytes(value)
		}
	}
	return w.B
}

// writeFirstLayout stores slot 16, with the trees of slot 8 and the journal since.
func writeFirstLayout(t *testing.T, store storage.Store, slots []slot) {
	for key, value := range slots[16].rows {
		store.Set([]byte(key), value)
	}
	for _, tree := range slots[8].trees {
		save := func(d wire.Digest, raw []byte) { store.Set(append(groupKey(spaceOldNodes, 0), d[:]...), raw) }
		if err := merkle.Delta(merkle.New(), tree, save, nil); err != nil {
			t.Fatal(err)
		}
	}
	var w wire.Writer
	w.U64(8)
	slots[8].head.partitions.encode(&w)
	store.Set(groupKey(spaceTrees, 0), w.B)
	for seq := 9; seq <= 16; seq++ {
		store.Set(SlotKey(spaceOldJournal, 0, uint64(seq)), oldJournal(slots, seq, min(seq-1, 13)))
	}
	store.Set(RecordKey(0), slots[16].head.Record)
	store.Commit(16)
	must(store.Flush())
}

func TestMigrationSurvivesACrashAtEveryStep(t *testing.T) {
	testenv.FullTier(t)
	slots, disk := history(5, 16, 500), newDisk(1)
	migrate := func(store storage.Store) error {
		var done, total uint64
		_, err := Open(Options{Store: store, Stable: 14, BufferBytes: 1 << 17, Migrate: func(uint64) (func(_, _ uint64), error) {
			return func(d, t uint64) { done, total = d, t }, nil
		}})
		if err != nil {
			return err
		}
		if done == 0 || done != total {
			t.Errorf("progress ended at %d of %d", done, total)
		}
		_, err = store.Flush()
		return err
	}
	check := func(store storage.Store) {
		r := must(start(t, slots, Options{Store: store, Stable: 14}))
		record, _ := store.Get(RecordKey(0))
		if string(record) != "13" || hasFirstLayout(store, 0) || migrationSpace(store, 0) > 0 {
			t.Fatalf("the record is %q, or the first layout remains", record)
		}
		r.whole()
		r.advance(16)
		r.stop()
	}
	store := must(openPebble(disk))
	writeFirstLayout(t, store, slots)
	closeStore(t, store)
	crashAtEveryStep(t, disk, func(store *storage.PebbleRows) error { return migrate(store) }, func(store *storage.PebbleRows) { check(store) })

	memory := storage.NewMemRows()
	writeFirstLayout(t, memory, slots)
	if err := migrate(everyCommit{memory, func(left *storage.MemRows) { check(left) }}); err != nil {
		t.Fatal(err)
	}
}

func TestMigrationRefusesAWrongNode(t *testing.T) {
	slots, store := history(5, 16, 500), storage.NewMemRows()
	writeFirstLayout(t, store, slots)
	key, raw, _ := store.First(groupKey(spaceOldNodes, 0), sha256.Size)
	raw[len(raw)-1] ^= 1
	store.Set(key, raw)
	if _, err := Open(Options{Store: store, Stable: 16}); !errors.Is(err, rowstore.ErrCorrupt) || !hasFirstLayout(store, 0) {
		t.Errorf("got %v", err)
	}
}
