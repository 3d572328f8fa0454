package service_test

import (
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/service"
	"github.com/tagma-db/tagma/service/servicetest"
)

const (
	pageCount = 8
	pageBytes = 64 << 10 // together too much for a tentative run
)

var (
	fill    = service.NewMethod[struct{}, struct{}]("fill")
	measure = service.NewMethod[struct{}, int]("measure")
	pages   = service.NewMap[int, string]("pages")
)

// newBook returns a service whose method measure calls begin, and hides any panic of the rows.
func newBook(begin func(), hidden *atomic.Int64) *service.Service {
	s := service.New("book")
	fill.Handle(s, func(tx *service.Tx, _ struct{}) (struct{}, error) {
		for i := range pageCount {
			pages.Set(tx, i, strings.Repeat("x", pageBytes))
		}
		return struct{}{}, nil
	})
	measure.Handle(s, func(tx *service.Tx, _ struct{}) (size int, _ error) {
		defer func() {
			if recover() != nil {
				hidden.Add(1)
			}
		}()
		begin()
		for _, page := range pages.All(tx) {
			size += len(page)
		}
		return size, nil
	})
	return s
}

func TestHandlerCannotHideTheEndOfATentativeRun(t *testing.T) {
	t.Parallel()
	var hidden atomic.Int64
	c := servicetest.Start(t, newBook(func() {}, &hidden)).Client()
	shows(t, "{} <nil>")(fill.Call(t.Context(), c, struct{}{}))
	for start := time.Now(); hidden.Load() < servicetest.Nodes; { // a replica may skip the tentative run
		if size, err := measure.Call(t.Context(), c, struct{}{}); size != pageCount*pageBytes || err != nil || time.Since(start) > time.Minute {
			t.Fatalf("the size is %d after %d tentative runs: %v", size, hidden.Load(), err)
		}
	}
	shows(t, "[]")(c.Suspects())
}

// failingDisk is the real one until it fails every read of a file.
type failingDisk struct {
	storage.FS
	failing atomic.Bool
}

func (d *failingDisk) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(name, o...)
	if err != nil {
		return nil, err
	}
	return failingFile{f, d}, nil
}

type failingFile struct {
	vfs.File
	disk *failingDisk
}

func (f failingFile) ReadAt(p []byte, offset int64) (int, error) {
	if f.disk.failing.Load() {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(p, offset)
}

func TestHandlerCannotHideAFailedDiskRead(t *testing.T) {
	t.Parallel()
	var hidden atomic.Int64
	cluster := servicetest.Start(t, newBook(func() {}, &hidden))
	c := cluster.Client()
	shows(t, "{} <nil>")(fill.Call(t.Context(), c, struct{}{}))
	cluster.Backup() // of a stable checkpoint that has the pages, so a node that restarts reads them from its disk
	cluster.Stop(0)
	disk := &failingDisk{FS: storage.Disk()}
	n, err := node.Start(node.Options{Dir: filepath.Join(cluster.Dir(), "node-0"), FS: disk, Log: slog.New(slog.DiscardHandler),
		Machine: newBook(func() { disk.failing.Store(true) }, &hidden)})
	if err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(time.Minute, n.Stop).Stop()
	for start := time.Now(); !disk.failing.Load(); { // the node may catch up without executing a call
		if size, err := measure.Call(t.Context(), c, struct{}{}); size != pageCount*pageBytes || err != nil || time.Since(start) > time.Minute {
			t.Errorf("the size is %d, and the node has not run the handler: %v", size, err)
			break
		}
	}
	if err := n.Wait(); !errors.Is(err, syscall.EIO) {
		t.Errorf("the node has ended with %v", err)
	}
	shows(t, "[]")(c.Suspects())
}
