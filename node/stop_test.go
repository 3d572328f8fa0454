package node

import (
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tagma-db/tagma/internal/state/storage"
)

func TestStopOnAFullDiskNamesTheCauseOnce(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	var full atomic.Bool
	c.startOn(0, errorfs.Wrap(storage.Disk(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".sst") {
			return syscall.ENOSPC
		}
		return nil
	})))
	c.open().put("k", "v")
	pollUntil(t, "the store has rows to flush", func() bool { return c.nodes[0].disk.stores()[0].rows.Applied() > 0 })
	full.Store(true)
	c.nodes[0].Stop()
	err := c.nodes[0].Wait()
	if !errors.Is(err, syscall.ENOSPC) || strings.Count(err.Error(), syscall.ENOSPC.Error()) != 1 || !strings.Contains(err.Error(), "make room") {
		t.Errorf("the stop ends with: %v", err)
	}
	log, err := storage.OpenLog(storage.LogOptions{Dir: filepath.Join(c.nodes[0].o.Dir, dirLog)}, false, func(uint64, []byte) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	if log.Closed() {
		t.Error("the WAL records a clean stop")
	}
	if err := log.Close(false); err != nil {
		t.Fatal(err)
	}
	c.start(0)
	if got := c.open().get("k"); got != "v" {
		t.Errorf("after a restart the key has %q", got)
	}
}
