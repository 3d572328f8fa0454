package node

import (
	"errors"
	"log/slog"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// A node that goes idle syncs once more, and stops if that fails [D6].
func TestIdleNodeConfirmsItsWAL(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	d := &dyingDisk{FS: storage.Disk()}
	idle := make(chan struct{}, 16)
	n, err := Start(Options{Dir: c.dirs[0], FS: d, Idle: func() { idle <- struct{}{} }})
	noError(t, err)
	defer n.Stop()
	wal := n.disk.wal
	<-idle
	n.turn.Lock()
	n.disk.checkedAt = time.Time{}
	n.turn.Unlock()
	n.confirmWAL(wal)
	n.turn.Lock()
	if n.disk.checkedAt.IsZero() {
		t.Error("the node synced without checking whether it needs its disk reserve")
	}
	n.turn.Unlock()
	d.dead.Store(true)
	wal.Append([]byte("a record that asks for no sync"))
	for len(idle) > 0 { // it may have gone idle again
		<-idle
	}
	n.idle.Reset(0)
	select {
	case <-idle:
	case <-n.done: // which stops the timer
	}
	n.Stop()
	if err := n.Wait(); !errors.Is(err, syscall.EIO) || n.broken == nil {
		t.Errorf("the idle node found %v, and ended with %v", n.broken, err)
	}
}

// A bad sector in the unused part of a recycled segment could stop the next start.
func TestRewriteOfACorruptWALRecyclesNoFile(t *testing.T) {
	t.Parallel()
	for _, corrupt := range []bool{false, true} {
		dir := t.TempDir()
		wal, err := storage.OpenLog(storage.LogOptions{Dir: dir, SegmentBytes: 8 * storage.BlockSize, Repairable: true}, true, nil)
		noError(t, err)
		d := &disk{wal: wal, log: slog.New(slog.DiscardHandler)}
		d.walCorrupt.Store(corrupt)
		noError(t, errors.Join(d.truncate(nil), wal.Close(false)))
		spares, err := filepath.Glob(filepath.Join(dir, "0*.spare"))
		noError(t, err)
		if (len(spares) == 0) != corrupt || (d.walRepairs == 1) != corrupt {
			t.Errorf("corrupt: %v; %d repairs, and the spare files %v", corrupt, d.walRepairs, spares)
		}
	}
}
