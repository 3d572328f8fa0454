package node

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// measuredDisk reports the free space that the files of a directory leave of a capacity.
type measuredDisk struct {
	storage.FS
	dir      string
	capacity atomic.Int64
}

func (d *measuredDisk) used() (bytes int64, err error) {
	err = filepath.WalkDir(d.dir, func(path string, _ fs.DirEntry, _ error) error {
		var s syscall.Stat_t
		if syscall.Stat(path, &s) == nil { // the node may have deleted it meanwhile
			bytes += s.Blocks * 512
		}
		return nil
	})
	return bytes, err
}

func (d *measuredDisk) fill(free int64) error {
	used, err := d.used()
	d.capacity.Store(used + free)
	return err
}

// GetDiskUsage implements vfs.FS.
func (d *measuredDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	used, err := d.used()
	return vfs.DiskUsage{TotalBytes: 1 << 30, AvailBytes: uint64(max(d.capacity.Load()-used, 0))}, err
}

// onSmallDisk runs a test whose temporary directories are on a disk of which fill sets the free bytes.
// In the long tier that is a tmpfs, for which the test is repeated in a user namespace of its own.
func onSmallDisk(t *testing.T, test func(disk storage.FS, fill func(free int64) error)) {
	if testenv.CurrentTier() != testenv.Long {
		disk := &measuredDisk{FS: storage.Disk(), dir: filepath.Dir(t.TempDir())}
		disk.capacity.Store(1 << 30)
		test(disk, disk.fill)
		return
	}
	const isolated = "TAGMA_TEST_ISOLATED"
	if os.Getenv(isolated) != "" {
		disk, err := inject.Mount(os.TempDir(), 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		test(storage.Disk(), disk.Fill)
		return
	}
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), isolated+"=1", "TMPDIR="+dir, "GOTMPDIR="+dir)
	inject.Isolate(cmd)
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("in a user namespace: %v\n%s", err, output)
	}
}

// A node whose merges do not fit its disk serves reads and deletes through hundreds of flushes, and
// refuses other writes definitely.
func TestNodeOutlastsASmallDisk(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	onSmallDisk(t, func(disk storage.FS, fill func(int64) error) {
		const keys = 240
		c := newCluster(t, 1, func(g *client.Genesis) { g.Params.QuietTicks = 1 })
		c.startOn(0, disk)
		n, app, value := c.nodes[0], c.app("default"), make([]byte, 400<<10)
		key := func(i int) []byte { return fmt.Appendf(nil, "k%03d", i*101%keys) }
		for i := range keys {
			rand.Read(value)
			_, _, err := app.Put(t.Context(), kv.Put{Key: key(i), Value: value})
			c.check(err)
		}
		rows := n.disk.stores()[0].rows
		flush := func() {
			c.until(0, "saved", func(r message.Report, _ host.TransferStats) bool { return rows.Applied() == uint64(r.Executed) })
			_, err := rows.Flush()
			c.check(err)
		}
		leave := func(bytes int64, full bool) {
			c.check(fill(bytes))
			c.until(0, "looked at its disk", func(message.Report, host.TransferStats) bool {
				n.wake()
				n.turn.Lock()
				defer n.turn.Unlock()
				_, err := os.Stat(c.dirs[0] + "/reserve")
				return n.disk.full == full && (err != nil) == full
			})
		}
		flush()
		leave(60<<20, true) // the node releases its reserve
		leave(70<<20, true)
		for i := range keys - 1 {
			_, err := app.Do(t.Context(), kv.DeleteRange{Interval: kv.Interval{Key: key(i)}}.Encode())
			c.check(err)
			flush()
		}
		reply, _, err := app.Range(t.Context(), kv.Range{Interval: kv.Prefix([]byte("k"))})
		if skipped := rowstore.UpkeepOf(rows).SkippedMerges(); err != nil || reply.Count != 1 || skipped == 0 {
			t.Errorf("%d keys are left after %d cancelled merges: %v", reply.Count, skipped, err)
		}
		for _, keyspace := range []string{"default", "new"} {
			_, _, err := c.app(keyspace).Put(t.Context(), kv.Put{Key: key(0)})
			if e, ok := errors.AsType[*client.Error](err); !ok || e.Outcome != client.OutcomeNotDone || !strings.Contains(e.Cause, "no space") {
				t.Errorf("a put into keyspace %q: %v", keyspace, err)
			}
		}
		leave(1<<30, false)
		c.write(c.app("new"), "k", "v")
		c.stop(0)
	})
}
