package node

import (
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/cotenant"
)

func TestNodesDivideTheFileSystemThatTheyShare(t *testing.T) {
	t.Parallel()
	c, other := newCluster(t, 4), newCluster(t, 1)
	other.start(0)
	ownDisk := &smallDisk{FS: storage.Disk()}
	ownDisk.free.Store(900)
	c.startOn(3, ownDisk)
	for id := range 3 {
		c.start(id)
	}
	awaitShare := func(n *Node, parts int64) {
		t.Helper()
		pollUntil(t, "the node has its part of the free space", func() (holds bool) {
			n.inLoop(t.Context(), func() {
				all, _ := n.disk.reserve.Left()
				own, known := n.room()
				holds = known && own == all/parts
			})
			return holds
		})
	}
	for id := range 3 {
		awaitShare(c.nodes[id], 3)
	}
	c.stop(2)
	awaitShare(c.nodes[0], 2)
	awaitShare(c.nodes[3], 1)
	awaitShare(other.nodes[0], 1)

	const forged = 10 // marks of a local user, which count only up to the cluster's size
	usage, err := storage.Disk().GetDiskUsage(c.dirs[0])
	c.check(err)
	id := c.genesis.ID()
	for range forged {
		mark, err := cotenant.Join(c.dirs[0], id[:], usage.TotalBytes)
		c.check(err)
		t.Cleanup(mark.Leave)
	}
	pollUntil(t, "the node sees the marks", func() bool { return c.nodes[0].disk.share.others.Load() > forged })
	awaitShare(c.nodes[0], 4)
}
