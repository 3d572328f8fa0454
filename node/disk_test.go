package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// dyingDisk is the real one until it fails every sync of the log.
type dyingDisk struct {
	storage.FS
	dead atomic.Bool
}

type dyingFile struct {
	vfs.File
	d *dyingDisk
}

func (d *dyingDisk) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.OpenReadWrite(name, c, o...)
	if err != nil {
		return nil, err
	}
	return dyingFile{f, d}, nil
}

func (f dyingFile) SyncData() error {
	if f.d.dead.Load() {
		return syscall.EIO
	}
	return f.File.SyncData()
}

// TestFailedSyncEndsTheNode: nothing leaves after it, and the others go on [D6].
func TestFailedSyncEndsTheNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	d := &dyingDisk{FS: storage.Disk()}
	c.startOn(0, d)
	c.start(1, 2, 3)
	s := c.open()
	s.put("before", "v")
	d.dead.Store(true)
	s.put("after", "v")
	if err := c.nodes[0].Wait(); !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), "must not vote any more") {
		t.Fatalf("a failed sync: %v", err)
	}
	if s.get("after") != "v" {
		t.Fatal("an acknowledged write is lost")
	}
}

// TestOldCopyOfAFolder: a folder that was set back to an earlier day does not know
// what its key has signed since; the others do, and it stops [D5].
func TestOldCopyOfAFolder(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4, func(g *client.Genesis) { g.Params.QuietTicks = 6000 }) // a checkpoint would make what it signed harmless
	c.start(0, 1, 2, 3)
	s := c.open()
	s.put("before", "v")
	c.stop(3)
	old := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(old, os.DirFS(c.dirs[3])); err != nil {
		t.Fatal(err)
	}
	c.start(3)
	for i := range 60 { // more than what a start abstains from
		s.put(fmt.Sprint("k", i), "v")
	}
	c.settled(3, 0, 1, 2)
	// A replica that lags catches up without voting, and a checkpoint of the others makes its votes harmless.
	// While node 2 is down, neither a slot nor a checkpoint gets a quorum without node 3.
	c.stop(2)
	s.put("voted", "v")
	c.settled(0, 1, 3)
	c.settled(1, 0, 3)
	c.stop(3)
	if err := errors.Join(os.RemoveAll(c.dirs[3]), os.CopyFS(c.dirs[3], os.DirFS(old)), os.Chmod(filepath.Join(c.dirs[3], fileKey), 0o600)); err != nil {
		t.Fatal(err)
	}
	c.start(3)
	if err := c.nodes[3].Wait(); !errors.Is(err, ErrAmnesia) {
		t.Fatalf("an old copy of a folder: %v", err)
	}
	c.start(2)
	s.put("after", "v")
}

// TestBrokenNodeEnds: damage is found on the goroutine of a link while the end of a sync has
// been taken note of, and waits for its turn. The node does not wait for that end again.
func TestBrokenNodeEnds(t *testing.T) {
	n := &Node{over: true, disk: &disk{syncing: true, flushing: true}}
	n.act(nil, &n.disk.syncing)
	n.act(nil, &n.disk.flushing)
	if n.disk.syncing || n.disk.flushing {
		t.Error("it waits for ever for a sync that has ended")
	}
}
