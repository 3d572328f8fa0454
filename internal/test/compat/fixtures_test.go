package compat

import (
	"archive/tar"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// storedCluster is a cluster of the key-value store in a fixture.
type storedCluster struct {
	fixture  Fixture
	dir      string // within the fixture, if that has several clusters
	protocol int    // the lowest version at which one of its nodes has stopped
	// check tests the cluster's contents, and that work continues. It may write.
	check     func(*operated)
	loginsEnd bool   // it has used a setting after which a migration ends all logins
	receipt   string // a part of what its receipt.json proves

	cancelsRestore bool // a migration does, and says so

	upgraded bool // a test has enabled the newest protocol, which ends logins and legacy-logins, and gives admin to the keys that may write
}

var storedClusters = []storedCluster{
	{fixture: Clean, protocol: 1, check: checkHealthyContents},
	{fixture: Killed, protocol: 1, check: checkHealthyContents},
	{fixture: Replaced, protocol: 1, check: checkHealthyContents},
	{fixture: Demo, protocol: 1, check: checkContentsBesideALiar},
	{fixture: NoOperator1, protocol: 1, check: checkNewOperator},
	{fixture: GroupsClean, protocol: 2, check: checkMigratedGroups, receipt: "three"},
	{fixture: GroupsKilled, protocol: 2, check: checkMigratedGroups, receipt: "three"},
	{fixture: OpenTransaction, protocol: 3, check: checkOpenTransaction, receipt: "account0"},
	{fixture: UnfinishedClean, protocol: 3, check: finishWork, cancelsRestore: true},
	{fixture: UnfinishedKilled, protocol: 3, check: finishWork, cancelsRestore: true},
	{fixture: Protocol4Clean, protocol: 4, check: checkProtocol4, loginsEnd: true, receipt: "job200", cancelsRestore: true},
	{fixture: Protocol4Killed, protocol: 4, check: checkProtocol4, loginsEnd: true, cancelsRestore: true},
	{fixture: Interrupted, dir: "uploading", protocol: 4, check: stagedRestore(directory.RestoreCancelled), cancelsRestore: true},
	{fixture: Interrupted, dir: "settling", protocol: 4, check: stagedRestore(directory.RestoreCancelled), cancelsRestore: true},
	{fixture: Interrupted, dir: "checking", protocol: 4, check: stagedRestore(directory.RestoreCancelled), cancelsRestore: true},
	{fixture: Interrupted, dir: "closing", protocol: 4, check: stagedRestore(directory.RestoreCancelled), cancelsRestore: true},
	{fixture: Interrupted, dir: "switching", protocol: 4, check: stagedRestore(directory.RestoreFinished)},
	{fixture: Interrupted, dir: "finished", protocol: 4, check: stagedRestore(directory.RestoreFinished)},
	{fixture: Interrupted, dir: "cancelled", protocol: 4, check: stagedRestore(directory.RestoreCancelled)},
	{fixture: Interrupted, dir: "fences", protocol: 4, check: checkFences},
	{fixture: SingleNode, protocol: 4, check: checkSingleNode},
	{fixture: Protocol5Clean, protocol: 5, check: checkProtocol5, loginsEnd: true},
	{fixture: Protocol5Killed, protocol: 5, check: checkProtocol5, loginsEnd: true},
	{fixture: Accused, protocol: 5, check: checkAccused, receipt: "hello"},
	{fixture: Repairing, protocol: 5, check: checkRepaired},
	{fixture: Convicted, protocol: 6, check: checkConvicted},
	{fixture: Protocol7, protocol: 7, check: checkProtocol7},
	{fixture: DynamoDB, protocol: 7, check: func(c *operated) { checkTables(c, c.Dir) }},
	{fixture: NoOperator7, protocol: 7, check: checkNewOperator},
	{fixture: Release8Upgrading, protocol: 7, check: checkHealthyContents},
	{fixture: Protocol8, protocol: 8, check: checkProtocol8},
	{fixture: Release8Groups, protocol: 8, check: checkRelease8Groups, receipt: "three"},
	{fixture: Release8FoundedOld, protocol: 8, check: checkHealthyContents},
}

// customMachines are the fixtures whose clusters have no keys, and so no inventory. TestCustomMachineFixtures checks them.
var customMachines = map[Fixture]func(*testing.T, *testcluster.Processes){Counter: checkCounter, QueueService: checkQueue}

func (s storedCluster) name() string { return path.Join(string(s.fixture), s.dir) }

// storedAs returns the only cluster of a fixture.
func storedAs(f Fixture) storedCluster {
	return storedClusters[slices.IndexFunc(storedClusters, func(s storedCluster) bool { return s.fixture == f })]
}

// TestFixtures starts every stored cluster, after a migration if nodes no longer serve its protocol version. The cluster must
// have what the last release finds in it, its receipt must verify, and it must pass the check of its contents.
func TestFixtures(t *testing.T) {
	t.Parallel()
	byFixture := map[Fixture][]storedCluster{}
	for _, s := range storedClusters {
		byFixture[s.fixture] = append(byFixture[s.fixture], s)
	}
	for f, clusters := range byFixture {
		t.Run(string(f), func(t *testing.T) {
			if f != Killed && f != OpenTransaction {
				testenv.FullTier(t)
			}
			t.Parallel()
			dir := Unpack(t, f)
			for _, s := range clusters { // they share their ports
				if s.dir == "" {
					s.test(t, dir)
				} else {
					t.Run(s.dir, func(t *testing.T) { s.test(t, filepath.Join(dir, s.dir)) })
				}
			}
		})
	}
}

func (s storedCluster) test(t *testing.T, dir string) {
	nodes := attachAtOwnPorts(t, dir)
	s.verifyReceipt(t, dir, "client")
	if s.protocol < protocol.OldestServed {
		report := migrate(t, testcluster.Tagma(t), nodes)
		if says := strings.Contains(report, "is cancelled"); says != s.cancelsRestore {
			t.Errorf("the report of a cancelled restore is missing, or false:\n%s", report)
		}
		s.verifyReceipt(t, dir, "node-0")
	}
	c := startAll(t, nodes)
	s.requireInventory(c)
	if s.protocol == protocol.Oldest && must(c.conn.Directory(t.Context())).Removals.Enabled {
		t.Error("the migration has turned on remove-liars, which an upgrade leaves to the operators")
	}
	s.verifyReceipt(t, dir, "client") // which has followed to the new cluster
	s.check(c)
}

// TestUpgradeOfFixturesOfTheRelease enables the newest protocol in each stored cluster that needs no migration.
func TestUpgradeOfFixturesOfTheRelease(t *testing.T) {
	t.Parallel()
	for _, s := range slices.DeleteFunc(slices.Clone(storedClusters), func(s storedCluster) bool { return s.protocol != NewestRelease.Protocol() }) {
		t.Run(s.name(), func(t *testing.T) {
			testenv.FullTier(t)
			c := startAll(t, attachAtOwnPorts(t, Unpack(t, s.fixture)))
			if c.await("the end of the unfinished work", noneBusy).Head.Threshold > 1 {
				c.govern("upgrade")
			}
			c.enableNewestProtocol()
			s.upgraded = true
			s.requireInventory(c)
			s.verifyReceipt(t, c.Dir, "client")
			c.run("put", "upgraded", "yes")
			c.requireNoEvidence()
		})
	}
}

// verifyReceipt verifies the cluster's receipt, if it has one, with the genesis in one of its directories.
func (s storedCluster) verifyReceipt(t *testing.T, dir, holder string) {
	t.Helper()
	if s.receipt != "" {
		testcluster.NewCLI(t, testcluster.Tagma(t)).In(dir).
			Expect(0, s.receipt, "receipt", "verify", "receipt.json", "--genesis", filepath.Join(holder, "genesis.json"))
	}
}

// requireInventory compares the cluster with what scripts/inventories.sh has recorded: its keys with their revisions, history,
// leases, users, tables, DynamoDB's rows, clients, operators and nodes. It may only have more settings.
func (s storedCluster) requireInventory(c *operated) {
	c.t.Helper()
	recorded, err := os.ReadFile(filepath.Join("testdata", "inventories", strings.ReplaceAll(s.name(), "/", "-")+".txt"))
	if err != nil {
		c.t.Fatalf("%v; run scripts/inventories.sh", err)
	}
	args := []string{c.tagma, filepath.Join(c.Dir, "client")}
	if s.protocol == 1 {
		args = append([]string{"-keyspaces", "default,shop"}, args...)
	}
	c.await("the end of the unfinished work", func(s *directory.Snapshot) bool { return noneBusy(s) && !s.Restore.Running() })
	r := testcluster.NewCLI(c.t, testcluster.Program(c.t, "internal/test/compat/testdata/inventory")).Run(args...)
	check(c.t, r.Err())
	if r.Stderr != "" && !s.loginsEnd && !s.upgraded {
		c.t.Errorf("the inventory reports: %s", r.Stderr)
	}
	want := slices.Collect(strings.Lines(string(recorded)))
	if s.upgraded {
		r.Stdout = strings.ReplaceAll(r.Stdout, " admin", "")
		want = slices.DeleteFunc(want, func(line string) bool { return strings.HasPrefix(line, "setting legacy-logins=") })
	}
	got := slices.DeleteFunc(slices.Collect(strings.Lines(r.Stdout)), func(line string) bool {
		newOperator := s.fixture == NoOperator7 && strings.HasPrefix(line, "operator ")
		return newOperator || strings.HasPrefix(line, "setting ") && !slices.Contains(want, line)
	})
	if !slices.Equal(got, want) {
		c.t.Errorf("the cluster has\n%s\nbut the release finds\n%s", strings.Join(got, ""), recorded)
	}
}

func TestCustomMachineFixtures(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	for f, check := range customMachines {
		t.Run(string(f), func(t *testing.T) { check(t, attachAtOwnPorts(t, Unpack(t, f))) })
	}
}

// TestEveryFixtureIsChecked finds the clusters, backups, snapshots and receipts in all archives, and requires each in a test's table.
func TestEveryFixtureIsChecked(t *testing.T) {
	t.Parallel()
	var checked, stored []string
	for _, s := range storedClusters {
		checked = append(checked, s.name())
		if s.receipt != "" {
			checked = append(checked, path.Join(s.name(), "receipt.json"))
		}
	}
	for f := range customMachines {
		checked = append(checked, string(f))
	}
	for _, b := range storedBackups {
		checked = append(checked, path.Join(string(b.fixture), b.path))
	}
	for _, archive := range must(filepath.Glob("testdata/*.tar.*")) {
		f, _, _ := strings.Cut(filepath.Base(archive), ".")
		found := storedIn(t, Fixture(f))
		if len(found) == 0 {
			t.Errorf("%s holds nothing that this test knows", archive)
		}
		stored = append(stored, found...)
	}
	equal(t, slices.Sorted(slices.Values(checked)), slices.Compact(slices.Sorted(slices.Values(stored)))...)
}

// storedIn returns the paths of what TestEveryFixtureIsChecked looks for, each beginning with the fixture's name.
func storedIn(t *testing.T, f Fixture) (paths []string) {
	archive := must(f.open())
	defer func() { check(t, archive.Close()) }()
	for r := tar.NewReader(archive); ; {
		entry, err := r.Next()
		if errors.Is(err, io.EOF) {
			return paths
		}
		check(t, err)
		name := path.Join(string(f), entry.Name)
		dir, base := path.Dir(name), path.Base(name)
		switch {
		case strings.Contains(dir, "/node-") || strings.Contains(dir, "/groups/") || strings.Contains(dir, "/cache") || strings.Contains(dir, "/."):
		case slices.Contains([]string{"node-0", "stable", "manifest", "parts", "parts.age"}, base): // of a cluster, a backup or a series
			paths = append(paths, dir)
		case base == "receipt.json" || path.Ext(base) == ".db":
			paths = append(paths, name)
		}
	}
}
