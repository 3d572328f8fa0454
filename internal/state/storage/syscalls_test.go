package storage

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableWrites counts the writes to table files.
type tableWrites struct {
	FS
	calls, bytes atomic.Int64
}

func (w *tableWrites) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := w.FS.Create(name, c)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return writtenTable{f, w}, nil
}

type writtenTable struct {
	vfs.File
	writes *tableWrites
}

func (f writtenTable) Write(p []byte) (int, error) {
	f.writes.calls.Add(1)
	f.writes.bytes.Add(int64(len(p)))
	return f.File.Write(p)
}

func TestTablesAreWrittenInLargePieces(t *testing.T) {
	w := &tableWrites{FS: vfs.NewMem()}
	must(t, tableSet{tables: 1, rows: 1 << 10}.create(t, w).Close())
	if calls, bytes := w.calls.Load(), w.bytes.Load(); calls == 0 || bytes/calls < tableWriteSize/2 {
		t.Errorf("%d bytes have taken %d writes", bytes, calls)
	}
}

func TestLogBypassesThePageCacheWhereItCan(t *testing.T) {
	l, _ := mustOpen(t, LogOptions{Dir: t.TempDir(), SegmentBytes: 1 << 20}, true)
	if changed := direct(l.file.Fd(), true); changed {
		t.Error("the file system has direct writes, and the segment does not use them")
	}
	must(t, l.Close(true))
}
