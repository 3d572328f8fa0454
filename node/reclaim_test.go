package node

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// Unused tree files are deleted by a flush, and a node that rejects writes has no other
// reason to flush.
func TestFullDiskReclaimsTreeFiles(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newCluster(t, 1, func(g *client.Genesis) { g.Params.QuietTicks = 1 })
	disk := &smallDisk{FS: storage.Disk()}
	disk.free.Store(900)
	n, err := Start(Options{Dir: c.dirs[0], FS: disk, Memory: 128 << 20})
	c.check(err)
	c.nodes[0] = n
	defer c.stop(0)
	app := c.app("default")
	for i := 0; n.disk.stores()[0].rows.Reclaimable() == 0; i++ {
		if i == 1000 {
			t.Fatal("no tree file became unused")
		}
		_, err := app.Do(t.Context(), kv.Put{Key: fmt.Appendf(nil, "%-4000d", i)}.Encode())
		c.check(err)
		c.checkpointed(0)
	}
	disk.free.Store(100)
	c.until(0, "reclaimed its tree files", func(message.Report, host.TransferStats) bool {
		n.wake() // as a rejected request does
		return n.disk.stores()[0].rows.Reclaimable() == 0
	})
}

// A truncation that is due when a checkpoint becomes stable drops that checkpoint's slots.
func TestTruncationWaitsForTheSave(t *testing.T) {
	t.Parallel()
	const size = 500_000
	c := newCluster(t, 1)
	c.start(0)
	n, app := c.nodes[0], c.app("default")
	c.write(app, "first", "")
	c.checkpointed(0)
	n.turn.Lock()
	before := n.replica(0).host.Stable()
	n.disk.truncateAt, n.replica(0).truncated = size, before // or an earlier checkpoint would make it due
	n.turn.Unlock()
	_, err := app.Do(t.Context(), kv.Put{Key: []byte("k"), Value: make([]byte, size)}.Encode())
	c.check(err)
	c.until(0, "truncated", func(message.Report, host.TransferStats) bool {
		n.turn.Lock()
		defer n.turn.Unlock()
		return n.replica(0).truncated > before
	})
	if left := n.disk.wal.Size(); left >= size {
		t.Errorf("%d bytes of WAL are left", left)
	}
	n.turn.Lock()
	defer n.turn.Unlock()
	if n.replica(0).save.walSize >= size {
		t.Error("the next truncation would not wait for a save of its own")
	}
	r := n.replica(0)
	if r.wal.bytes >= size {
		t.Error("a group that has gone quiet would still choose when to truncate")
	}
	r.truncated = r.host.Stable()
	r.save = lastSave{r.store.rows.Applied(), n.disk.truncateAt}
	if n.walShrinks() {
		t.Error("the WAL would be truncated again although no checkpoint has become stable")
	}
}
