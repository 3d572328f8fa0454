package series

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// A prune renames a backup and deletes its parts, and then the power fails. An earlier prune may have
// done the renaming, and been killed before it synced.
func TestBackupDoesNotReturnWithoutItsParts(t *testing.T) {
	for _, killed := range []bool{false, true} {
		f := newFixture(t, 20)
		must(f.backUp(f.Series))
		for key := range 20 {
			f.put(key)
		}
		must(f.backUp(f.Series))
		if killed {
			must(0, f.FS.Rename(f.Path(must(f.Names())[0]), f.Path(stagingDir)))
		}
		if must(prune(f.Series, Retention{Keep: 1})).Freed == 0 {
			t.Fatal("the prune has deleted no part")
		}
		must(0, storage.SyncDir(f.FS, f.Path(partsDir)))
		f.mount(f.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{}))
		if names := f.requireRestorable(f.Series); len(names) != 1 {
			t.Errorf("killed: %t, and the series has the backups %v", killed, names)
		}
	}
}
