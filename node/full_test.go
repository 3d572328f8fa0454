package node

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
)

// smallDisk is the real one, said to have 1000 MiB, and free of them.
type smallDisk struct {
	storage.FS
	free atomic.Uint64 // MiB
}

func (d *smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free.Load() << 20, TotalBytes: 1000 << 20}, nil
}

// TestFullDisk: full replicas refuse what would write, definitely, and do all
// else; they go on when there is room again, and stop before none is left.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	disks := make([]*smallDisk, 4)
	free := func(mib uint64, ids ...int) {
		for _, id := range ids {
			disks[id].free.Store(mib)
		}
	}
	for id := range disks {
		disks[id] = &smallDisk{FS: storage.Disk()}
		free(900, id)
		c.startOn(id, disks[id])
	}
	user, err := client.Open(client.Options{Genesis: c.genesis, Key: c.key, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer user.Close()
	do := func(op kv.Op) error {
		_, err := user.Do(t.Context(), op.Encode())
		return err
	}
	must := func(op kv.Op) {
		t.Helper()
		if err := do(op); err != nil {
			t.Fatal(err)
		}
	}
	put := kv.Put{Key: []byte("k"), Value: []byte("v")}
	// until puts until it is refused, or not: the disks are looked at now and then.
	until := func(refused bool, mib uint64, ids ...int) {
		t.Helper()
		free(mib, ids...)
		for range 20_000 {
			err := do(put)
			var e *client.Error
			if err != nil && (!errors.As(err, &e) || e.Outcome != client.OutcomeNotDone || !strings.Contains(e.Cause, "no space")) {
				t.Fatalf("a full disk: %v", err)
			}
			if refused == (err != nil) {
				return
			}
		}
		t.Fatalf("puts are not refused: %v", refused)
	}
	must(put)
	until(true, 100, 0, 1, 2, 3)
	must(kv.DeleteRange{Interval: kv.Interval{Key: []byte("k")}})
	must(kv.Range{Interval: kv.Interval{Key: []byte("k")}})
	must(kv.Compact{Revision: 2})
	until(false, 900, 0, 1, 2, 3)
	until(true, 100, 0, 3) // too few would be left if these stopped
	until(false, 900, 3)   // node 0, perhaps the primary, stays full
	for range 50 {
		must(put)
	}
	free(10, 0)
	for n, up := 0, true; up && n < 20_000; n++ { // it looks at its disk while there is work
		must(put)
		select {
		case <-c.nodes[0].done:
			up = false
		default:
		}
	}
	if err := c.nodes[0].Wait(); !errors.Is(err, storage.ErrFull) || !strings.Contains(err.Error(), "make room") {
		t.Fatalf("a replica without any room: %v", err)
	}
}
