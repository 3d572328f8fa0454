package node

import (
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

func TestDefragmentationWithoutSpaceIsLoggedOnce(t *testing.T) {
	t.Parallel()
	var log capturedLog
	fsys := &smallDisk{FS: storage.Disk()}
	fsys.free.Store(100)
	d := newDisk(Options{FS: fsys, Dir: t.TempDir(), Log: log.logger(), Memory: 256 << 20})
	noError(t, d.acquire())
	defer func() { noError(t, d.lock.Close()) }()
	s, err := d.openStore(7, 1, false)
	noError(t, err)
	defer d.closeStore(s, nil)
	backend := s.upkeep.(rowstore.Compactor)
	for _, step := range []struct {
		freeMiB   uint64
		keyspaces int
		warnings  int
	}{{100, 1, 0}, {1, 2, 1}, {100, 1, 1}, {1, 1, 2}} {
		fsys.free.Store(step.freeMiB)
		backend.Compact([]rowstore.Span{{Prefix: []byte("a")}, {Prefix: []byte("b")}}[:step.keyspaces]...)
		pollUntil(t, "the end of the defragmentation", func() bool { return !backend.Compacting() })
		fsys.free.Store(100)
		d.checkedAt = time.Time{}
		noError(t, d.checkSpace())
		if got := log.count("`tagma defrag`\" group=7"); got != step.warnings {
			t.Fatalf("%+v: %d warnings", step, got)
		}
	}
}
