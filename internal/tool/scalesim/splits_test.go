package scalesim

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// oneTable has a table of one shard on four nodes, which then become more.
func oneTable(t *testing.T, nodes int, whole, hot directory.Usage, settings ...string) *Cluster {
	c, err := New(Options{Nodes: 4, GroupSize: 4}, nil)
	must(t, err)
	for i := 0; i < len(settings); i += 2 {
		must(t, c.Run(&directory.Configure{Name: settings[i], Value: settings[i+1]}))
	}
	c.StoreShards(Shard{Keyspace{12345, whole}, 1, hot})
	if settle(t, c); nodes > 4 {
		must(t, c.Add(nodes-4))
	}
	return c
}

func TestOneShardSpreadsAtScale(t *testing.T) {
	testenv.FullTier(t)
	type size struct {
		nodes        int
		bytes        int64
		floor        string
		plans, moved float64 // at most; the latter as a multiple of the data
	}
	sizes := []size{{5, 1 << 30, "1MiB", 20, 1.5}, {13, 1 << 30, "1MiB", 30, 2.5}, {31, 256 << 20, "256KiB", 40, 3.5},
		{64, 256 << 20, "256KiB", 45, 4}, {16, 64 << 30, "64MiB", 40, 1.5}, {128, 512 << 20, "256KiB", 64, 6.5}}
	if strings.Contains(os.Getenv("SCALE"), "1000") {
		sizes = append(sizes, size{64, 1 << 40, "64MiB", 120, 1.5}, size{1000, 4 << 30, "256KiB", 150, 6.5})
	}
	for _, x := range sizes {
		t.Run(fmt.Sprint(x.nodes, " nodes, ", x.bytes>>20, " MiB"), func(t *testing.T) {
			c := oneTable(t, x.nodes, directory.Usage{Bytes: x.bytes}, directory.Usage{}, "balance-floor", x.floor)
			before := c.Head.Plans
			settle(t, c)
			fullest, _ := c.Fullest()
			plans, moved := float64(c.Head.Plans-before), float64(c.CopiedBytes)/float64(4*x.bytes)
			t.Logf("fullest node %.3f of the mean, with %d shards, after %.0f plans and %d moves; moves copied the data %.2f times, and splits %.2f times",
				fullest, c.Shards(), plans, c.Head.Moves, moved, float64(c.SplitBytes)/float64(4*x.bytes))
			if fullest > 1.15 || plans > x.plans || moved > x.moved || c.Shards() > 16*x.nodes {
				t.Errorf("want at most 1.15, %d shards, %.0f plans and %.1f times", 16*x.nodes, x.plans, x.moved)
			}
		})
	}
}

// A group that stores a table's only shard gives its unused hash space to the others first.
func TestShardSpreadsFromAGroupWithLittleHashSpace(t *testing.T) {
	c := oneTable(t, 4, directory.Usage{}, directory.Usage{}, "balance-floor", "512KiB")
	c.Store([]Keyspace{{12345, directory.Usage{Bytes: 4 << 20}}})
	c.shards = nil
	must(t, c.Add(28))
	settle(t, c)
	owner := c.Groups[slices.IndexFunc(c.Groups, func(g *directory.Group) bool { return g.Ranges.Has(12345) })]
	if size := owner.Ranges.Size(); size > directory.Space/32/8 {
		t.Fatalf("the group has kept %d positions", size)
	}
	c.StoreShards(Shard{Keyspace: Keyspace{12345, directory.Usage{Bytes: 256 << 20}}, Parts: 1})
	before := c.Head.Plans
	settle(t, c)
	fullest, _ := c.Fullest()
	if t.Logf("fullest node %.3f of the mean, with %d shards, after %d plans", fullest, c.Shards(), c.Head.Plans-before); fullest > 1.15 || c.Head.Plans-before > 40 {
		t.Error("want at most 1.15 and 40 plans")
	}
}

func TestBusyTableSpreadsItsLoad(t *testing.T) {
	c := oneTable(t, 32, directory.Usage{Bytes: 1 << 20, Load: 200_000 * directory.OpsPerSecond}, directory.Usage{})
	settle(t, c)
	_, busiest := c.Fullest()
	if t.Logf("busiest node %.3f of the mean, with %d shards, after %d plans", busiest, c.Shards(), c.Head.Plans); busiest > 1.2 || c.Head.Plans > 60 {
		t.Error("want at most 1.2 and 60 plans")
	}
}

func TestOneRouteDoesNotSplitForEver(t *testing.T) {
	for name, x := range map[string]struct {
		hot  directory.Usage
		most int
	}{
		"hot":   {directory.Usage{Load: 50_000 * directory.OpsPerSecond}, 31}, // 1/256 of the table after two splits
		"large": {directory.Usage{Bytes: 20 << 30}, 4},
	} {
		c := oneTable(t, 16, x.hot.Plus(directory.Usage{Bytes: 1 << 20}), x.hot)
		if settle(t, c); c.Shards() < 2 || c.Shards() > x.most {
			t.Errorf("one %s route has made %d shards; want 2 to %d", name, c.Shards(), x.most)
		}
	}
}

func TestShardsSplitForTheirSize(t *testing.T) {
	for _, x := range []struct {
		name, value string
		want        int
	}{{"shard-bytes", "1GiB", 1}, {"shard-bytes", "300MiB", 4}, {"shard-bytes", "16MiB", 64}, {"keyspace-quota", "1GiB", 2}, {"rebalance", "off", 1}} {
		if c := oneTable(t, 4, directory.Usage{Bytes: 1 << 30}, directory.Usage{}, x.name, x.value); c.Shards() != x.want {
			t.Errorf("%s %s: %d shards; want %d", x.name, x.value, c.Shards(), x.want)
		}
	}
}

func TestSplitNeedsRoomAndGivesItsReason(t *testing.T) {
	c := oneTable(t, 4, directory.Usage{Bytes: 1 << 30}, directory.Usage{})
	disks := func(level directory.DiskLevel, bytes int64, ids ...int) {
		c.Now += 3_600_000 // the directory ignores frequent accounts
		c.Edit(func(d *directory.Directory) {
			for _, id := range ids {
				d.SetDisk(id, directory.Disk{Level: level, Bytes: bytes})
			}
		})
	}
	task := func() string {
		_, err := c.Plan()
		must(t, err)
		if _, running := c.Groups[0].Splitting(); !running {
			return ""
		}
		return c.Groups[0].Orders.Task.String()
	}
	disks(directory.Roomy, 2<<30, 0, 1)
	must(t, c.Run(&directory.Configure{Name: "shard-bytes", Value: "600MiB"}))
	if got := task(); got != "" {
		t.Fatalf("without room for the copies, the group is %s", got)
	}
	disks(directory.Roomy, 8<<30, 0)
	if got := task(); !strings.HasPrefix(got, "splitting a shard into 2 (larger than shard-bytes") {
		t.Fatalf("with one small disk, the group is %q", got)
	}
	disks(directory.Full, 2<<30, 0, 1)
	if got := task(); got != "cancelling a split" {
		t.Fatalf("with full disks, the group is %q", got)
	}
}

// A new table may have shards in only as many groups as reach every node once.
func TestTableInFewGroupsStaysBalanced(t *testing.T) {
	const nodes, bytes = 16, 2 << 30
	for _, parts := range []int64{nodes / 4, nodes} {
		founded := tableInGroups(t, nodes, parts, directory.Usage{Bytes: bytes, Load: 20_000 * directory.OpsPerSecond})
		if copied := founded.CopiedBytes + founded.SplitBytes; copied != 0 {
			t.Errorf("%d shards: a balanced cluster has copied %d bytes", parts, copied)
		}
		for name, change := range map[string]func(*Cluster) error{
			"a join":     func(c *Cluster) error { return c.Add(1) },
			"four joins": func(c *Cluster) error { return c.Add(4) },
			"a drain":    func(c *Cluster) error { return c.Drain(5) },
		} {
			c := founded.Clone()
			must(t, change(c))
			settle(t, c)
			fullest, busiest := c.Fullest()
			t.Logf("%d shards, %s: %d MiB copied, %d MiB split, %d plans, then %d shards", parts, name, c.CopiedBytes>>20, c.SplitBytes>>20, c.Head.Plans-founded.Head.Plans, c.Shards())
			if fullest > 1.15 || busiest > 1.2 {
				t.Errorf("%d shards, %s: a node has %.3f of the mean bytes, and one %.3f of the load", parts, name, fullest, busiest)
			}
		}
	}
}
