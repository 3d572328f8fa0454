package storage

import (
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// syncToFile answers every SyncTo with one error, or with a full sync if that is nil.
type syncToFile struct {
	vfs.File
	err error
}

func (f syncToFile) SyncTo(int64) (bool, error) { return f.err == nil, f.err }

func TestFailedPartialSyncFailsTheStore(t *testing.T) {
	g := gate{r: &PebbleRows{failed: make(chan struct{})}}
	working, failing := gateFile{syncToFile{}, g}, gateFile{syncToFile{err: syscall.EIO}, g}
	if full, err := working.SyncTo(1); !full || err != nil {
		t.Errorf("a full sync is reported as %t, %v", full, err)
	}
	if _, err := failing.SyncTo(1); !errors.Is(err, syscall.EIO) || g.r.Err() == nil {
		t.Errorf("a failed sync returns %v, and the store's error is %v", err, g.r.Err())
	}
	if _, err := working.SyncTo(1); err == nil {
		t.Error("a sync succeeds after the store has failed")
	}
}
