//go:build unix

package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestCompactionOfTheCurrentRevision(t *testing.T) {
	t.Parallel()
	c := startTableCluster(t)
	c.ok("", "compaction", "--current") // the keyspace is empty
	c.ok("", "table", "create", "t", "--shards", "2")
	for _, value := range []string{"1", "2"} {
		c.ok("", "put", "k", value, "--keyspace", "plain")
		c.ok("", "put", "k", value, "--table", "t")
	}
	c.expect("", "compaction", exitUsage, "--current")
	c.expect("", "compaction 2 --current", exitUsage, "--current has no effect")
	c.expect("", "compaction 2 --table t", exitUsage, "--table has no effect")
	for range 2 {
		c.expect("", "compaction --current --physical --keyspace plain", exitDone, "compacted revision 3")
	}
	c.expect("", "get k --rev 2 --keyspace plain", exitFailed, "compacted")

	table, err := c.client.Table(t.Context(), "t")
	c.must(err)
	pair, _, err := table.Get(t.Context(), []byte("k"))
	c.must(err)
	old := kv.Range{Interval: kv.Interval{Key: []byte("k")}, Revision: pair.Mod - 1}
	_, _, err = table.Range(t.Context(), old)
	c.must(err)
	c.expect("", "compaction --current --physical --table t", exitDone, "compacted table t")
	if _, _, err := table.Range(t.Context(), old); !errors.Is(err, kv.CodeCompacted) {
		t.Errorf("a read of the table's old revision: %v", err)
	}
	c.expect("", "get k --table t", exitDone, "k 2")
}

// noRoomForMerges is a disk that looks almost full only to the stores, so that the node keeps accepting writes.
type noRoomForMerges struct {
	storage.FS
	nodeDir string
}

func (d noRoomForMerges) GetDiskUsage(dir string) (vfs.DiskUsage, error) {
	if dir == d.nodeDir {
		return d.FS.GetDiskUsage(dir)
	}
	return vfs.DiskUsage{AvailBytes: 1 << 20, TotalBytes: 1 << 30}, nil
}

func TestDefragNamesTheNodesThatDidNothing(t *testing.T) {
	t.Parallel()
	nodes := testcluster.Create(t, testcluster.Genesis(4))
	for id := range 4 {
		nodes.Start(id, node.Options{})
	}
	defrag := func(flags ...string) (out, warnings string) {
		var stdout, stderr bytes.Buffer
		if code := (&app{out: &stdout, err: &stderr}).run(t.Context(), append([]string{"defrag", "--dir", nodes.Dir, "--timeout", "1m"}, flags...)); code != exitDone {
			t.Fatalf("exit %d: %s", code, &stderr)
		}
		return stdout.String(), stderr.String()
	}
	testcluster.Until(t, "a defragmentation without a warning", func() bool {
		_, warnings := defrag()
		return !strings.Contains(warnings, "warning")
	})

	nodes.Stop(2, 3)
	nodes.Start(2, node.Options{FS: noRoomForMerges{storage.Disk(), nodes.NodeDir(2)}})
	testcluster.Until(t, "warnings about nodes 2 and 3", func() bool {
		_, warnings := defrag()
		return strings.Count(warnings, "warning") == 2 && strings.Contains(warnings, "node 2 at "+nodes.Genesis.Nodes[2].Address+" lacks the free space") &&
			strings.Contains(warnings, "node 3 at "+nodes.Genesis.Nodes[3].Address+" does not answer")
	})
	out, _ := defrag("-w", "json")
	var report jsonDefrag
	if err := json.Unmarshal([]byte(out), &report); err != nil || len(report.Unfinished) == 0 || report.Unfinished[len(report.Unfinished)-1].Node != 3 {
		t.Errorf("%v: %s", err, out)
	}
}
