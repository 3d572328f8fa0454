package compat

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// storedBackup is a backup, a series of backups or a snapshot in a fixture.
type storedBackup struct {
	fixture Fixture
	path    string
	series  int // its number of backups, if it is a series
	// restore returns a running cluster with the backup's contents. The default is restoreOnOneNode.
	restore func(t *testing.T, fixtureDir, backup string) *testcluster.Processes
	check   func(restoredBackup)
}

// restoredBackup is the cluster that one backup has become.
type restoredBackup struct {
	*operated
	fixtureDir string
	number     int // in its series, from 1
}

var storedBackups = []storedBackup{
	{fixture: Backup, path: "backup", restore: restoreWithOperator, check: checkRestoredContents},
	{fixture: Snapshot, path: "default.db", restore: restoreSnapshot, check: func(c restoredBackup) { checkKeys(c.t, connect(c.t, c.Dir, "default")) }},
	{fixture: GroupsBackup, path: "backup", restore: restoreWithProposal, check: checkRestoredGroups},
	{fixture: UnfinishedClean, path: "series", series: 3, check: checkBankBackup},
	{fixture: UnfinishedKilled, path: "series", series: 3, check: checkBankBackup},
	{fixture: Protocol4Clean, path: "series", series: 3, check: checkBankBackup},
	{fixture: Protocol4Clean, path: "encrypted", series: 3, check: checkBankBackup},
	{fixture: Protocol4Clean, path: "backup", check: checkProtocol4Backup},
	{fixture: Protocol4Clean, path: "encrypted-backup", check: checkProtocol4Backup},
	{fixture: Protocol4Killed, path: "series", series: 3, check: checkBankBackup},
	{fixture: Interrupted, path: "backup", restore: restoreBesideCopies, check: func(c restoredBackup) { checkAccounts(c.t, c.Dir, 10, "saved") }},
	{fixture: SingleNode, path: "encrypted", series: 3, check: checkSingleNodeBackup},
	{fixture: Protocol5Clean, path: "encrypted", series: 3, check: checkSingleNodeBackup},
	{fixture: Protocol5Killed, path: "encrypted", series: 3, check: checkSingleNodeBackup},
	{fixture: Accused, path: "backup", check: checkRestoredOrders},
	{fixture: Accused, path: "default.db", restore: restoreSnapshot, check: checkRestoredOrders},
	{fixture: Convicted, path: "series", series: 2, check: func(c restoredBackup) { checkMessage(c, "config") }},
	{fixture: Protocol7, path: "series", series: 2, check: checkProtocol7Backup},
	{fixture: DynamoDB, path: "series", series: 2, check: checkDynamoDBBackup},
	{fixture: Protocol8, path: "backup", check: checkProtocol8Backup},
	{fixture: Release8FoundedOld, path: "backup", check: checkRestoredContents},
	{fixture: Release8FoundedOld, path: "shop.db", restore: restoreSnapshot, check: checkRestoredOrders},
}

// TestBackupFixtures verifies and restores every stored backup.
func TestBackupFixtures(t *testing.T) {
	t.Parallel()
	for _, b := range storedBackups {
		t.Run(path.Join(string(b.fixture), b.path), func(t *testing.T) {
			if b.fixture != GroupsBackup && b.fixture != Snapshot {
				testenv.FullTier(t)
			}
			t.Parallel()
			dir, restore := Unpack(t, b.fixture), b.restore
			if restore == nil {
				restore = restoreOnOneNode
			}
			backups := []string{filepath.Join(dir, b.path)}
			if b.series > 0 {
				backups = listSeries(t, dir, b.path, b.series)
			}
			for i, backup := range backups {
				t.Run(fmt.Sprint(i+1), func(t *testing.T) { b.check(restoredBackup{operate(t, restore(t, dir, backup)), dir, i + 1}) })
			}
		})
	}
}

// restoreOnOneNode verifies a backup, and starts a new cluster from it.
func restoreOnOneNode(t *testing.T, fixtureDir, backup string) *testcluster.Processes {
	tagma, c := testcluster.Tagma(t), testcluster.Attach(t, filepath.Join(t.TempDir(), "restored"))
	var flags []string
	if strings.HasPrefix(must(filepath.Rel(fixtureDir, backup)), "encrypted") {
		flags = []string{"--identity", "identity"}
	}
	output(t, fixtureDir, tagma, append([]string{"verify", backup}, flags...)...)
	output(t, fixtureDir, tagma, slices.Concat([]string{"restore", backup, "--rehearsal", "--dir", c.Dir}, flags, testcluster.AddressFlags(t, "--node", 1))...)
	c.StartAll(tagma)
	return c
}

// restoreBesideCopies is for Interrupted, whose operator directories lie in the copies of its cluster.
func restoreBesideCopies(t *testing.T, fixtureDir, backup string) *testcluster.Processes {
	return restoreOnOneNode(t, filepath.Join(fixtureDir, "finished"), backup)
}

func restoreWithOperator(t *testing.T, fixtureDir, backup string) *testcluster.Processes {
	tagma, c := testcluster.Tagma(t), testcluster.Attach(t, filepath.Join(fixtureDir, "restored"))
	output(t, fixtureDir, tagma, "verify", backup)
	args := []string{"restore", backup, "--operator", "operator", "--spare-keys", "--dir", c.Dir}
	output(t, fixtureDir, tagma, append(args, testcluster.AddressFlags(t, "--node", 4)...)...)
	c.StartAll(tagma)
	return c
}

func restoreWithProposal(t *testing.T, fixtureDir, backup string) *testcluster.Processes {
	tagma, c := testcluster.Tagma(t), testcluster.Attach(t, filepath.Join(fixtureDir, "restored"))
	output(t, fixtureDir, tagma, "verify", backup)
	args := []string{"restore", backup, "--spare-keys", "--dir", c.Dir, "--propose", "proposal"}
	output(t, fixtureDir, tagma, append(args, testcluster.AddressFlags(t, "--node", 4)...)...)
	sign(t, tagma, fixtureDir, filepath.Join(fixtureDir, "proposal"))
	output(t, fixtureDir, tagma, "restore", backup, "--dir", c.Dir, "--proposal", "proposal")
	c.StartAll(tagma)
	return c
}

// restoreSnapshot imports a snapshot into the keyspace "default" of a new cluster.
func restoreSnapshot(t *testing.T, _, snapshot string) *testcluster.Processes {
	c := startAll(t, testcluster.NewCLI(t, testcluster.Tagma(t)).Init(filepath.Join(t.TempDir(), "new"), 1))
	c.run("restore", snapshot)
	return c.Processes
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

// continueSeries adds a backup to a series that has so many, and returns its path. All must then be intact.
func (c *operated) continueSeries(series string, had int, flags ...string) string {
	c.t.Helper()
	series = filepath.Join(c.Dir, series)
	c.run(append([]string{"backup", series, "--incremental", "--cache-dir", filepath.Join(c.Dir, "cache")}, flags...)...)
	backups := must(node.ListBackupsContext(c.t.Context(), series, true))
	for _, b := range backups {
		check(c.t, b.Damage)
	}
	if len(backups) != had+1 {
		c.t.Fatalf("want %d backups, got %+v", had+1, backups)
	}
	return filepath.Join(series, backups[had].Name)
}

// checkRestoredContents is checkContents after a restore, which skips the revisions of lost writes.
func checkRestoredContents(restored restoredBackup) {
	t := restored.t
	c, shop := connect(t, restored.Dir, "default"), connect(t, restored.Dir, "shop")
	checkKeys(t, c)
	checkHistory(t, c)
	_, err := shop.Login(t.Context(), "root", "root-password") // the client has a new key
	check(t, err)
	checkShop(t, shop)
	if _, revision, err := c.Put(t.Context(), kv.Put{Key: []byte("new")}); err != nil || revision < 1_000_000_000 {
		t.Errorf("put: revision %d, %v; want one far ahead", revision, err)
	}
}

func checkRestoredGroups(c restoredBackup) {
	checkRestoredContents(c)
	checkGroupContents(c.t, c.Dir, "client-")
}

func checkRestoredOrders(c restoredBackup) {
	equal(c.t, pairs(c.t, connect(c.t, c.Dir, "default"), kv.Range{Interval: kv.Prefix([]byte("orders/"))}), storedOrders()...)
}

// checkMessage is for a series before each of whose two backups the key "motd" was written.
func checkMessage(c restoredBackup, keyspace string) {
	equal(c.t, allPairs(c.t, c.Dir, keyspace), []string{"motd=one", "motd=two"}[c.number-1])
}
