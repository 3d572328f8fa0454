package storage

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestFailedManifestIsTheStoresErrorAndNotPebbles(t *testing.T) {
	for _, name := range []string{"MANIFEST-000900", "marker.manifest.000900.MANIFEST-000900"} {
		for step := 1; step <= 3; step++ {
			fsys := NewCrashFS(func(int) int { return 0 })
			b := openBackend(t, fsys)
			fsys.CutPower(step)
			f, err := gate{fsys, b.PebbleRows}.Create(fsys.PathJoin(rowsDir, name), vfs.WriteCategoryUnspecified)
			must(t, err)
			_, err = f.Write([]byte("edit"))
			must(t, errors.Join(err, f.Sync(), f.Close()))
			if _, err := b.Flush(); !errors.Is(err, ErrPowerCut) || !errors.Is(b.Close(), ErrPowerCut) {
				t.Errorf("%s, step %d: a flush returned %v", name, step, err)
			}
		}
	}
}
