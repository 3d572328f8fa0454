package compat

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// TestUnfinishedFixtures opens what scripts/fixtures.sh wrote with v0.3.
func TestUnfinishedFixtures(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	for _, f := range []Fixture{UnfinishedClean, UnfinishedKilled} {
		t.Run(string(f), func(t *testing.T) {
			t.Run("state", func(t *testing.T) { checkUnfinished(t, f) })
			t.Run("finishes", func(t *testing.T) { checkFinishes(t, startUnfinished(t, f)) })
			t.Run("series", func(t *testing.T) { checkSeries(t, f, "series") })
		})
	}
}

func startUnfinished(t *testing.T, f Fixture) *operated {
	c, _ := attachAtOwnPorts(t, f)
	c.StartAll(testcluster.Tagma(t))
	return operate(t, c)
}

// startApart has each node dial itself in place of the other, so the transactions stay open and hold back the split.
func startApart(t *testing.T, f Fixture, version int) (*operated, *directory.Snapshot) {
	nodes, saved := attachAtOwnPorts(t, f)
	for id := range 2 {
		nodes.Start(id, testcluster.Tagma(t), "--address", fmt.Sprintf("%d=%s", 1-id, saved.Nodes[id].Address))
	}
	c := operate(t, nodes)
	s := c.await("a split in group 0", func(s *directory.Snapshot) bool {
		_, splitting := s.Groups[0].Splitting()
		return splitting
	})
	if s.Protocol() != version || s.Policy.Settings.Rebalance != 0 { // or a new split could stand in for a lost one
		t.Errorf("the fixture has protocol %d and the settings %+v", s.Protocol(), s.Policy.Settings)
	}
	return c, s
}

// checkUnfinished requires that the fixture has the state for which it was written.
func checkUnfinished(t *testing.T, f Fixture) {
	c, s := startApart(t, f, 3)
	root := openBank(t, c.Dir).Keyspaces()[0]
	c.awaitLocks("audit waits for "+root, root+" waits for audit", "refunds waits for audit")

	target := []byte("copy")
	r, err := c.conn.Restore(t.Context(), s.Owner(target).ID, &control.Restore{Step: control.RestoreQuery, Keyspace: target})
	if check(t, err); r.Stage != control.Loading || r.Pages != 1 {
		t.Errorf("want a restore that has loaded one page, got %+v", r)
	}
}

// awaitLocks waits until the groups, which have one member each, report exactly these sorted locks.
func (c *operated) awaitLocks(want ...string) {
	c.t.Helper()
	s, err := c.conn.Directory(c.t.Context())
	check(c.t, err)
	c.awaitLocksIn(s.LiveGroups(), want...)
}

// awaitLocksIn is awaitLocks for some groups.
func (c *operated) awaitLocksIn(groups []*directory.Group, want ...string) {
	c.t.Helper()
	s, err := c.conn.Directory(c.t.Context())
	check(c.t, err)
	testcluster.Await(c.t, func() error {
		ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
		defer cancel()
		var got []string
		for _, g := range groups {
			id := g.Seats.Nodes[0]
			answer, err := c.conn.Ask(ctx, route.Node{ID: id, Node: s.Node(id).Node}, g.ID, &control.GetLocks{})
			locks, ok := answer.(*control.Locks)
			if !ok {
				return fmt.Errorf("group %d answers %+v, %v", g.ID, answer, err)
			}
			for _, l := range locks.List {
				got = append(got, l.Keyspace+" waits for "+l.Awaited)
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("the locks are %q, want %q", got, want)
		}
		return nil
	})
}

// checkFinishes is finishWork for a restore that is not staged, and so does not expire.
func checkFinishes(t *testing.T, c *operated) {
	if resumed := finishWork(t, c); !resumed {
		t.Error("the restore has started again")
	}
}

// finishWork requires that the transactions and the split end by themselves, and that the
// operator can finish the restore and continue the series.
func finishWork(t *testing.T, c *operated) (resumed bool) {
	c.awaitLocks()
	c.await("the end of the split", noneBusy)
	bank := openBank(t, c.Dir)
	shards, err := bank.Shards(t.Context())
	if check(t, err); len(shards) < 2 {
		t.Errorf("the table has not split: %v", shards)
	}
	checkBank(t, bank, 30)
	equal(t, allPairs(t, c.Dir, "audit"), "backups=3", "transfer=30")
	equal(t, allPairs(t, c.Dir, "refunds"))
	equal(t, allPairs(t, c.Dir, "default"), "only/3=here")
	testcluster.NewCLI(t, c.tagma).Stdin("\nput transfer 40 --keyspace audit\nput refund 0 --keyspace refunds\nput account100 60\nput account399 140\n\n").
		Output("txn", "--table", "bank", "--dir", c.Dir, "--timeout", "1m")
	checkBank(t, bank, 40)

	restored, err := node.RestoreKeyspace(t.Context(), client.Options{Dir: filepath.Join(c.Dir, "operator"), Timeout: time.Minute},
		node.KeyspaceRestore{Backup: listSeries(t, c.Dir, "series", 3)[1], Keyspace: "archive", As: "copy"})
	check(t, err)
	checkBlobs(t, c.Dir, "archive")
	checkBlobs(t, c.Dir, "copy")

	c.run("backup", filepath.Join(c.Dir, "series"), "--incremental")
	output(t, "", c.tagma, "verify", listSeries(t, c.Dir, "series", 4)[3])
	c.requireNoEvidence()
	c.Stop(0, 1)
	return restored.Resumed
}

// checkSeries verifies each backup, and restores it as a new cluster.
func checkSeries(t *testing.T, f Fixture, series string, flags ...string) {
	dir := Unpack(t, f)
	for i, backup := range listSeries(t, dir, series, 3) {
		c := restoreOnOneNode(t, dir, backup, flags...)
		equal(t, allPairs(t, c.Dir, "default"), fmt.Sprintf("only/%d=here", i+1))
		equal(t, allPairs(t, c.Dir, "audit"), fmt.Sprint("backups=", i+1))
		checkBank(t, openBank(t, c.Dir), 0)
		checkBlobs(t, c.Dir, "archive")
		c.Stop(0)
	}
}

// restoreOnOneNode verifies a backup, and starts a new cluster from it. Both commands run in dir, with the flags.
func restoreOnOneNode(t *testing.T, dir, backup string, flags ...string) *testcluster.Processes {
	tagma, c := testcluster.Tagma(t), testcluster.Attach(t, filepath.Join(t.TempDir(), "restored"))
	output(t, dir, tagma, append([]string{"verify", backup}, flags...)...)
	output(t, dir, tagma, slices.Concat([]string{"restore", backup, "--rehearsal", "--dir", c.Dir}, flags, testcluster.AddressFlags(t, "--node", 1))...)
	c.StartAll(tagma)
	return c
}

// listSeries returns the paths of the backups. All but the first must need files of earlier ones.
func listSeries(t *testing.T, dir, series string, want int) (paths []string) {
	t.Helper()
	backups, err := node.ListBackupsContext(t.Context(), filepath.Join(dir, series), true)
	if check(t, err); len(backups) != want {
		t.Fatalf("want %d backups, got %+v", want, backups)
	}
	for i, b := range backups {
		if b.Damage != nil || i > 0 && b.Written >= b.Bytes {
			t.Errorf("a backup is damaged or not incremental: %+v", b)
		}
		paths = append(paths, filepath.Join(dir, series, b.Name))
	}
	return paths
}

func openBank(t *testing.T, dir string) *client.Table {
	t.Helper()
	table, err := connect(t, dir, "default").Table(t.Context(), "bank")
	check(t, err)
	return table
}

// checkBank requires a balance of 100 everywhere, apart from what the first account has paid the last.
func checkBank(t *testing.T, bank *client.Table, paid int) {
	t.Helper()
	changes := map[int]int{100: -paid, 399: paid}
	var got, want []string
	for i := 100; i < 400; i++ {
		want = append(want, fmt.Sprintf("account%d=%d", i, 100+changes[i]))
	}
	all, _, err := bank.Range(t.Context(), kv.Range{Interval: everything})
	check(t, err)
	for _, p := range all.KVs {
		routed, _, err := bank.Get(t.Context(), p.Key) // the key is in the shard that its route selects
		check(t, err)
		got = append(got, fmt.Sprintf("%s=%s", p.Key, routed.Value))
	}
	equal(t, got, want...)
}

func checkBlobs(t *testing.T, dir, keyspace string) {
	t.Helper()
	zeros := strings.Repeat("0", 199_999)
	if got := allPairs(t, dir, keyspace); !slices.Equal(got, []string{"blob1=" + zeros + "1", "blob2=" + zeros + "2", "blob3=" + zeros + "3"}) {
		t.Errorf("keyspace %s does not have the three blobs; its keys and values begin with %.20q", keyspace, got)
	}
}

func allPairs(t *testing.T, dir, keyspace string) []string {
	t.Helper()
	return pairs(t, connect(t, dir, keyspace), kv.Range{Interval: everything})
}
