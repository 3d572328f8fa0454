//go:build unix

package recoverytest

import (
	"crypto/rand"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// boundedDisk reports the free space that the files of one node leave of a size.
type boundedDisk struct {
	storage.FS
	dir  string
	size atomic.Int64
}

func (d *boundedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	free := d.size.Load()
	err := filepath.WalkDir(d.dir, func(path string, _ fs.DirEntry, _ error) error {
		var s syscall.Stat_t
		if syscall.Stat(path, &s) == nil { // the node may have deleted it meanwhile
			free -= s.Blocks * 512
		}
		return nil
	})
	return vfs.DiskUsage{TotalBytes: uint64(d.size.Load()), AvailBytes: uint64(max(free, 0))}, err
}

// Nodes 0 to 3 have room for about 40 MiB, and nodes 4 to 7 store 60.
func TestRemovalWaitsForRoom(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := createCluster(t, 8, func(g *client.Genesis) {
		g.Groups = []files.GenesisGroup{
			{ID: 0, Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Hi: directory.Space / 2}}},
			{ID: 1, Nodes: []int{4, 5, 6, 7}, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}},
		}
		g.Settings = map[string]string{"rebalance": "off", "balance-floor": "1MiB"}
	})
	var small []*boundedDisk
	for id, dir := range c.glob("old/node-*") {
		disk := &boundedDisk{FS: storage.Disk(), dir: dir}
		if disk.size.Store(2 << 30); id < 4 {
			disk.size.Store(250 << 20)
			small = append(small, disk)
		}
		c.nodes.StartDir(dir, node.Options{FS: disk})
	}
	x, current, value := c.client("old"), c.follow("old"), make([]byte, 500<<10)
	nameIn := func(group uint64) string {
		for i := 0; ; i++ {
			if name := fmt.Sprint("team-", i); current().Owner([]byte(name)).ID == group {
				return name
			}
		}
	}
	other, large := nameIn(0), nameIn(1)
	for key := range 120 {
		rand.Read(value)
		_, _, err := x.Keyspace(large).Put(t.Context(), kv.Put{Key: fmt.Append(nil, key), Value: value})
		c.check(err)
	}
	await := func(what string, holds func(*directory.Snapshot) bool) {
		testcluster.Until(c, what, func() bool {
			c.check(c.increment(x, other))
			return holds(current())
		})
	}
	await("the sizes of the disks", func(s *directory.Snapshot) bool {
		if disk := s.Capacity(0).Disk; disk.Level != directory.Roomy && disk.Bytes == 0 {
			t.Fatalf("node 0 has declared a level without a size: %+v", disk)
		}
		return !slices.ContainsFunc(s.Nodes, func(n *directory.Node) bool { return s.Capacity(n.ID).Disk.Bytes == 0 })
	})
	c.exits(0, "The data does not fit: node 0 lacks", "node remove 4 5 6 7")
	await("a shortage", func(s *directory.Snapshot) bool { return len(s.Waiting.Shortages) > 0 })
	const undo = "node drain 4 5 6 7 --undo"
	for _, tool := range []string{"status", "doctor"} {
		if text := c.cli.Run(tool).Text(); !strings.Contains(text, "node 0 lacks") || !strings.Contains(text, undo) {
			t.Errorf("%s says:\n%s", tool, text)
		}
	}
	c.tagma(undo)
	await("the end of the shortage", func(s *directory.Snapshot) bool { return len(s.Waiting.Shortages) == 0 })
	c.exits(0, "The data does not fit", "keyspace move "+large+" 0")
	c.exits(0, "the move to group 0 has yet to start", "keyspace describe "+large)
	for _, disk := range small {
		disk.size.Store(2 << 30)
	}
	await("the move", func(s *directory.Snapshot) bool { return s.Owner([]byte(large)).ID == 0 })
}
