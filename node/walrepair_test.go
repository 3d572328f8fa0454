package node

import (
	"errors"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/storage"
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
	d.dead.Store(true)
	wal.Append([]byte("a record that asks for no sync"))
	n.idle.Reset(0)
	<-idle
	n.Stop()
	if err := n.Wait(); !errors.Is(err, syscall.EIO) || n.broken == nil {
		t.Errorf("the idle node found %v, and ended with %v", n.broken, err)
	}
}
