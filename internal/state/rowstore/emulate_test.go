package rowstore_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/storage"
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
