package storage

import (
	"bytes"
	"errors"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// stalledCompactions holds each compaction before its first write until resume says otherwise.
type stalledCompactions struct {
	FS
	started func()
	resume  func() bool
}

func (s *stalledCompactions) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.Contains(string(c), "compaction") {
		for s.started(); !s.resume(); {
			runtime.Gosched()
		}
	}
	return s.FS.Create(name, c)
}

func TestCloseCancelsCompactions(t *testing.T) {
	var started atomic.Bool
	fsys := &stalledCompactions{FS: NewCrashFS(seeded(1)), started: func() { started.Store(true) }}
	r, err := OpenPebble(fsys, rowsDir, small)
	if err != nil {
		t.Fatal(err)
	}
	fsys.resume = r.guard.closed
	steps := 0
	for ; !started.Load(); steps++ {
		r.Set([]byte("key"), []byte{byte(steps)})
		r.Commit(uint64(steps))
		if _, err := r.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	tables := r.tables()
	if err := errors.Join(r.Close(), r.Err()); err != nil {
		t.Fatal(err)
	}
	for _, table := range tables {
		if _, err := fsys.Stat(rowsDir + "/" + table.BackingSSTNum.String() + ".sst"); err != nil {
			t.Errorf("the compaction has finished: %v", err)
		}
	}
	if r, err = OpenPebble(fsys.FS, rowsDir, small); err != nil {
		t.Fatal(err)
	}
	if value, _ := r.Get([]byte("key")); !bytes.Equal(value, []byte{byte(steps - 1)}) || r.Close() != nil {
		t.Errorf("got %v after %d steps: %v", value, steps, r.Err())
	}
}
