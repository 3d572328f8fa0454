package storage

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// heldMerges is a disk on which no merge can create a table before resume is closed.
type heldMerges struct {
	FS
	resume chan struct{}
}

func (d heldMerges) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if c == "pebble-compaction" {
		<-d.resume
	}
	return d.FS.Create(name, c)
}

func TestSavesSlowDownWhileMergesAreBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := heldMerges{vfs.NewMem(), make(chan struct{})}
		b := openBackend(t, disk)
		save := func(bytes int) time.Duration {
			began, batch := time.Now(), b.NewSortedBatch(bytes)
			setRandom(batch, "row", 2)
			batch.Commit()
			return time.Since(began)
		}
		for _, c := range []struct {
			unmerged int32
			bytes    int
			starved  bool
			want     time.Duration
		}{
			{32, 10e6, false, 0},
			{33, 10e6, false, 20 * time.Millisecond},
			{42, 20e6, false, 400 * time.Millisecond},
			{43, 1e9, false, 3 * time.Second},
			{44, 1e9, true, 0},
			{45, 1e3, false, 0},
		} {
			for b.db.Metrics().Levels[0].Sublevels < c.unmerged {
				save(10e6)
			}
			b.guard.starved.Store(c.starved)
			if got := save(c.bytes); got != c.want {
				t.Errorf("%+v: the save has paused for %v", c, got)
			}
		}
		close(disk.resume)
		must(t, b.Close())
	})
}
