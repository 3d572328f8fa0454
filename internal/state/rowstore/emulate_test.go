package rowstore_test

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

func TestEmulatedBatchDeletesExactlyARange(t *testing.T) {
	store := storage.NewMemRows()
	kept := map[string]bool{"a": true, "b": false, "c": false, "d": true}
	for key := range kept {
		store.Set([]byte(key), []byte("value"))
	}
	batch := rowstore.Emulate(store, []byte{0}, 0).NewBatch(0)
	batch.DeleteRange([]byte("b"), []byte("d"))
	batch.Commit()
	for key, want := range kept {
		if _, got := store.Peek([]byte(key)); got != want {
			t.Errorf("row %s exists: %t", key, got)
		}
	}
}

// failingStore has snapshots whose Close reports err, and counts those that are open.
type failingStore struct {
	rowstore.Store
	open int
	err  error
}

type failingSnapshot struct {
	machine.Snapshot
	store *failingStore
}

func (s *failingStore) Snapshot() machine.Snapshot {
	s.open++
	return failingSnapshot{s.Store.Snapshot(), s}
}

func (s failingSnapshot) Close() error {
	s.store.open--
	return errors.Join(s.Snapshot.Close(), s.store.err)
}

// A snapshot reports a failed read only when it is closed. Until then the row looks absent.
func TestFixedRowsReleaseTheirSnapshotAndReportItsError(t *testing.T) {
	for _, want := range []error{nil, errors.New("a read has failed")} {
		store := &failingStore{Store: storage.NewMemRows(), err: want}
		backend := rowstore.Emulate(store, []byte{0}, 0)
		backend.FixRows().Close()
		if store.open != 0 || !errors.Is(backend.Err(), want) {
			t.Errorf("%d snapshots are open, and the error is %v; want none and %v", store.open, backend.Err(), want)
		}
	}
}
