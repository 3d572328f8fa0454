package restore_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

type fillingDisk struct {
	*bubble.Disk
	freeMiB atomic.Uint64
}

func (d *fillingDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.freeMiB.Load() << 20, TotalBytes: 1000 << 20}, nil
}

// startFilling runs two groups on one node.
func startFilling(t *testing.T, n *bubble.Network) (*testcluster.Cluster, *fillingDisk) {
	g := testcluster.Genesis(1)
	g.Settings = map[string]string{"rebalance": "off"}
	g.Groups = []files.GenesisGroup{{Nodes: []int{0}, Ranges: directory.Ranges{{Hi: directory.Space / 2}}},
		{ID: 1, Nodes: []int{0}, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}}}
	c, _ := bubble.Create(t, n, g)
	base, err := bubble.NewDisk(c.NodeDir(0), func(int) int { return 0 })
	check(t, err)
	disk := &fillingDisk{Disk: base}
	disk.freeMiB.Store(900)
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := node.Run(ctx, node.Options{Dir: c.NodeDir(0), FS: disk, Log: slog.New(slog.DiscardHandler), Memory: 128 << 20}); ctx.Err() == nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { stop(); running.Wait() })
	return c, disk
}

// An upload that stayed open would keep its pages on the full disks.
func TestFullDisksCancelAnUploadInEveryGroup(t *testing.T) {
	for group := range uint64(2) {
		bubble.Run(t, func(t *testing.T, n *bubble.Network) {
			c, disk := startFilling(t, n)
			target := "copy"
			for i := 0; directory.Position([]byte(target))/(directory.Space/2) != group; i++ {
				target = fmt.Sprint("copy", i)
			}
			_, _, err := testcluster.Connect(t, c.Options).Keyspace("shop").Put(t.Context(), kv.Put{Key: []byte("k")})
			check(t, err)
			operator, backup := c.Options, filepath.Join(t.TempDir(), "backup")
			operator.Key, operator.Timeout = c.Key("operator"), 20*time.Second
			_, err = node.BackupOptions{}.Full(t.Context(), operator, backup)
			check(t, err)
			fill := sync.OnceFunc(func() { // after the upload has begun, and before its first page
				disk.freeMiB.Store(100)
				<-time.After(10 * time.Second) // in virtual time, so every node has measured its disk by then
			})
			_, err = node.RestoreKeyspace(t.Context(), operator, node.KeyspaceRestore{Backup: backup, Keyspace: "shop", As: target, Progress: func(_, _ int64) { fill() }})
			if !errors.Is(err, outcome.ErrWithdrawn) {
				t.Errorf("in group %d, the restore ends with %v", group, err)
			}
		})
	}
}
