package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// A crash between any two steps of a salvage loses no row.
func TestInterruptedSalvageOfAStore(t *testing.T) {
	t.Parallel()
	for done := range 4 {
		var log capturedLog
		o := Options{FS: storage.Disk(), Dir: t.TempDir(), Log: log.logger(), Memory: 256 << 20}
		d, path := newDisk(o), func(name string) string { return filepath.Join(o.Dir, name) }
		s, err := d.openStore(0, 1, true)
		noError(t, err)
		s.rows.Set([]byte("\x01row"), []byte("value"))
		s.rows.Commit(1)
		noError(t, flushStores(d.stores()).err)
		d.closeStore(s, storage.ErrDamaged)
		for _, step := range []func() error{
			func() error { return storage.Salvage(o.FS, path(dirRows), path(dirSalvaged), storage.PebbleOptions{}) },
			func() error { return os.Rename(path(dirRows), path(dirDamaged)) },
			func() error { return os.Rename(path(dirSalvaged), path(dirRows)) },
		}[:done] {
			noError(t, step())
		}
		for _, group := range damagedGroups(o) {
			noError(t, d.salvage(t.Context(), group))
		}
		s, err = d.openStore(0, 1, true)
		noError(t, err)
		if value, _ := s.rows.Peek([]byte("\x01row")); string(value) != "value" || !engine.Damaged(s.rows) || len(damagedGroups(o)) > 0 {
			t.Errorf("after %d steps: the row is %q, and groups %v wait for a salvage", done, value, damagedGroups(o))
		}
		d.closeStore(s, nil)
	}
}

func TestNodeIsAliveAndNotReadyDuringASalvage(t *testing.T) {
	t.Parallel()
	c, metrics := newCluster(t, 4), testport.Address(t)
	c.start(0)
	c.stop(0)
	noError(t, os.WriteFile(filepath.Join(datadir.GroupDir(c.dirs[0], 0), fileNeedsSalvage), nil, 0o600))
	copying, release := make(chan struct{}), make(chan struct{})
	hold := sync.OnceFunc(func() {
		close(copying)
		<-release
	})
	fsys := errorfs.Wrap(storage.Disk(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, dirSalvaged) {
			hold()
		}
		return nil
	}))
	started := make(chan error, 1)
	go func() {
		var err error
		c.nodes[0], err = Start(Options{Dir: c.dirs[0], FS: fsys, Metrics: metrics})
		started <- err
	}()
	select {
	case <-copying:
	case err := <-started:
		t.Fatalf("the node has started without a salvage: %v", err)
	}
	_, alive := httpGet(t, "http://"+metrics+"/livez")
	_, ready := httpGet(t, "http://"+metrics+"/readyz")
	close(release)
	noError(t, <-started)
	c.stop(0)
	if alive != "ok\n" || !strings.HasPrefix(ready, "not ready") || !strings.Contains(ready, "copying the readable part") {
		t.Errorf("/livez says %q, and /readyz %q", alive, ready)
	}
}

// The disk fills at each write of a salvage in turn. The damaged store stays, and a later start salvages it.
func TestSalvageOnAFullDisk(t *testing.T) {
	t.Parallel()
	var log capturedLog
	var writesLeft atomic.Int64
	o := Options{Dir: t.TempDir(), Log: log.logger(), Memory: 256 << 20}
	o.FS = errorfs.Wrap(storage.Disk(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, dirSalvaged) && writesLeft.Add(-1) < 0 {
			return syscall.ENOSPC
		}
		return nil
	}))
	d := newDisk(o)
	s, err := d.openStore(0, 1, true)
	noError(t, err)
	s.rows.Set([]byte("\x01row"), []byte("value"))
	s.rows.Commit(1)
	noError(t, flushStores(d.stores()).err)
	d.closeStore(s, storage.ErrDamaged)
	for writes := int64(0); len(damagedGroups(o)) > 0; writes++ {
		writesLeft.Store(writes)
		err := d.salvage(t.Context(), 0)
		if full := writesLeft.Load() < 0; full != errors.Is(err, syscall.ENOSPC) || full != (err != nil) {
			t.Fatalf("with space for %d writes, the disk is full: %t, and the salvage ends with: %v", writes, full, err)
		}
		if left, _ := filepath.Glob(filepath.Join(o.Dir, dirSalvaged+"*")); len(left) > 0 {
			t.Fatalf("with space for %d writes, %v still takes up the disk", writes, left)
		}
	}
	for _, name := range []string{dirRows, dirDamaged} {
		rows, err := storage.OpenPebble(storage.Disk(), filepath.Join(o.Dir, name), storage.PebbleOptions{})
		noError(t, err)
		if value, _ := rows.Peek([]byte("\x01row")); string(value) != "value" {
			t.Errorf("the row in %s is %q", name, value)
		}
		noError(t, rows.Close())
	}
}

// heldSalvage is a disk on which a salvage waits before its first write.
func heldSalvage() (fsys storage.FS, release func()) {
	released := make(chan struct{})
	return errorfs.Wrap(storage.Disk(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, dirSalvaged) {
			<-released
		}
		return nil
	})), sync.OnceFunc(func() { close(released) })
}

// Group 0's damage was found before the start, and group 1's shows when its store opens.
func TestOtherGroupRunsDuringASalvage(t *testing.T) {
	t.Parallel()
	c, keyspaces := newTwoGroups(t), []string{"stays", "moves"}
	for id := range 5 {
		c.run(id, Options{})
	}
	app := c.app("stays")
	c.count(app, 1)
	c.command(&directory.MoveKeyspace{Keyspace: []byte("moves"), Target: 1})
	c.halt[3]() // from here on, both groups need node 2
	for damaged := range uint64(2) {
		c.halt[2]()
		if parent := datadir.GroupDir(c.dirs[2], damaged); damaged == 0 {
			noError(t, os.WriteFile(filepath.Join(parent, fileNeedsSalvage), nil, 0o600))
		} else {
			manifests, _ := filepath.Glob(filepath.Join(parent, dirRows, "MANIFEST-*"))
			noError(t, os.Remove(manifests[len(manifests)-1]))
		}
		fsys, release := heldSalvage()
		defer release()
		metrics := testport.Address(t)
		c.run(2, Options{FS: fsys, Metrics: metrics})
		c.write(app.Keyspace(keyspaces[1-damaged]), "\x01", "during the salvage")

		awaitSamples(t, metrics, fmt.Sprintf(`tagma_ready\{group="%d"\} 0`, damaged))
		_, alive := httpGet(t, "http://"+metrics+"/livez")
		if _, ready := httpGet(t, "http://"+metrics+"/readyz"); alive != "ok\n" || !strings.Contains(ready, salvaging) {
			t.Errorf("group %d: /livez says %q, and /readyz %q", damaged, alive, ready)
		}
		pollUntil(t, "a probe names the salvage", func() bool {
			ctx, cancel := context.WithTimeout(c.ctx, 200*time.Millisecond) // node 3 does not answer
			defer cancel()
			report := c.admin.Group(damaged).Probe(ctx)[2].Report
			return report != nil && report.State == salvaging
		})
		release()
		c.count(app, 2+int64(damaged))
	}
}

// The node stops at each file that a salvage opens. That must not count as a lost file.
func TestStopEndsASalvage(t *testing.T) {
	t.Parallel()
	var opensLeft atomic.Int64
	var stop context.CancelFunc
	o := Options{Dir: "node", Log: slog.New(slog.DiscardHandler), Memory: 256 << 20}
	o.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpOpen && filepath.Base(filepath.Dir(op.Path)) == dirRows && opensLeft.Add(-1) == 0 {
			stop()
		}
		return nil
	}))
	d, rows := newDisk(o), []string{"\x01a", "\x01b", "\x01c"}
	s, err := d.openStore(0, 1, true)
	noError(t, err)
	for i, row := range rows {
		s.rows.Set([]byte(row), nil)
		s.rows.Commit(uint64(i + 1))
		noError(t, flushStores(d.stores()).err)
	}
	d.closeStore(s, storage.ErrDamaged)
	attempts := 0
	for len(damagedGroups(o)) > 0 {
		ctx, cancel := context.WithCancel(t.Context())
		attempts, stop = attempts+1, cancel
		opensLeft.Store(int64(attempts))
		if err := d.salvage(ctx, 0); err != nil && !errors.Is(err, syscall.ECANCELED) {
			t.Fatalf("a stop after %d files: %v", attempts, err)
		}
	}
	s, err = d.openStore(0, 1, true)
	noError(t, err)
	defer d.closeStore(s, nil)
	for _, row := range rows {
		if _, ok := s.rows.Peek([]byte(row)); !ok || attempts <= len(rows) {
			t.Errorf("after %d attempts, row %q exists: %t", attempts, row, ok)
		}
	}
}

func TestNodeIsAliveBetweenTwoStarts(t *testing.T) {
	t.Parallel()
	o := Options{Dir: newCluster(t, 1).dirs[0], Metrics: testport.Address(t), endpoints: new(endpoints)}
	defer o.endpoints.close()
	for range 2 {
		n, err := Start(o)
		noError(t, err)
		awaitSamples(t, o.Metrics, "tagma_responsive 1")
		n.Stop()
		noError(t, n.Wait())
		for path, want := range map[string]int{"/livez": http.StatusOK, "/readyz": http.StatusServiceUnavailable, "/metrics": http.StatusServiceUnavailable} {
			if got, _ := httpGet(t, "http://"+o.Metrics+path); got != want {
				t.Errorf("%s has status %d, want %d", path, got, want)
			}
		}
	}
}

func TestStoreIsNeitherRemovedNorExportedDuringItsSalvage(t *testing.T) {
	n := &Node{salvages: salvages{pending: []uint64{1}}}
	for _, err := range []error{driver{n}.Remove(1), n.exportFenced(1, directory.Signature{})} {
		if !errors.Is(err, multihost.ErrStoreBusy) {
			t.Errorf("got %v", err)
		}
	}
}

// A salvage that fails stops the node like a crash. A clean stop during the next one must not hide that [D3].
func TestCrashIsRememberedUntilASalvageEnds(t *testing.T) {
	t.Parallel()
	c := newTwoGroups(t)
	c.start(2)
	c.stop(2)
	dir := c.dirs[2]
	noError(t, os.WriteFile(filepath.Join(dir, fileNeedsSalvage), nil, 0o600))
	n, err := Start(Options{Dir: dir, FS: errorfs.Wrap(storage.Disk(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, dirSalvaged) {
			return syscall.ENOSPC
		}
		return nil
	}))})
	noError(t, err)
	if err := n.Wait(); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the node has stopped with: %v", err)
	}
	fsys, release := heldSalvage()
	n, err = Start(Options{Dir: dir, FS: fsys})
	noError(t, err)
	n.Stop()
	<-n.closing
	release()
	noError(t, n.Wait())
	c.start(2)
	defer c.stop(2)
	if c.nodes[2].disk.wal.Closed() {
		t.Error("the replica may vote again where it has voted before the crash")
	}
}
