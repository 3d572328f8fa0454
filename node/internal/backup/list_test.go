package backup

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/series"
)

// The files vanish in the order of a prune, just as the first of them is checked.
func TestPruneBesideACheckIsNoDamage(t *testing.T) {
	for _, pruned := range []bool{true, false} {
		w, _ := emptyBackup(t, 2)
		names, err := w.Names()
		if err != nil {
			t.Fatal(err)
		}
		doomed := []string{w.Path(names[0]), w.Path("parts")}
		if !pruned {
			doomed = doomed[1:]
		}
		var mu sync.Mutex // several files are checked at once
		disk := errorfs.Wrap(storage.Disk(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			for ; strings.HasSuffix(filepath.Dir(op.Path), "parts") && len(doomed) > 0; doomed = doomed[1:] {
				if err := os.RemoveAll(doomed[0]); err != nil {
					t.Error(err)
				}
			}
			return nil
		}))
		list, err := listSeries(t.Context(), series.InDir(disk, w.String()), true, nil)
		if damaged := len(list) > 0 && list[0].Damage != nil; err != nil || len(doomed) > 0 || damaged == pruned {
			t.Errorf("with the backup pruned: %t, got %+v, %v", pruned, list, err)
		}
	}
}
