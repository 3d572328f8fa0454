package recovery_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/recovery"
)

type sizedDisk struct {
	storage.FS
	usage vfs.DiskUsage
}

func (d sizedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) { return d.usage, nil }

func TestDonorLeavesSpaceForOtherGroups(t *testing.T) {
	dir := t.TempDir()
	rows := filepath.Join(dir, datadir.RowsDir)
	check(t, os.Mkdir(rows, 0o700))
	check(t, os.WriteFile(filepath.Join(rows, "table"), make([]byte, 2<<20), 0o600))
	for usage, fits := range map[vfs.DiskUsage]bool{{AvailBytes: 129 << 20, TotalBytes: 1 << 30}: false, {AvailBytes: 130 << 20, TotalBytes: 1 << 30}: true, {}: true} {
		if err := recovery.CheckDonorSpace(dir, sizedDisk{usage: usage}); (err == nil) != fits {
			t.Errorf("with %+v: %v", usage, err)
		}
	}
}
