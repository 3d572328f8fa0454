package storage

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

func TestStoreWithoutTablesHasRoomForOldVersions(t *testing.T) {
	disk := newSizedDisk(vfs.NewMem())
	disk.capacity.Store(1 << 40)
	b := tableSet{}.create(t, disk)
	if rowstore.Retainer(b).RetainableBytes() == 0 {
		t.Error("an empty store is taken to be short of room")
	}
	must(t, b.Close())
}

func TestOldVersionsNeedAQuarterOfTheDisk(t *testing.T) {
	disk := newSizedDisk(vfs.NewMem())
	b := tableSet{2, 64}.create(t, disk)
	size := tableBytes(disk)
	for usedPercent, want := range map[int64]int64{70: size, 78: 0} {
		disk.capacity.Store(size * 100 / usedPercent)
		if got := rowstore.Retainer(b).RetainableBytes(); got < want*9/10 || got > want {
			t.Errorf("with %d%% of the disk in use, %d of %d bytes are retainable", usedPercent, got, size)
		}
	}
	must(t, b.Close())
}
