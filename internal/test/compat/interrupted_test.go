package compat

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// stagedRestore returns the check of a restore that ends in a phase. The table, which has a shard on each node, must be
// wholly restored if the restore was decided. Otherwise it must be wholly unchanged, until the operator repeats the command.
func stagedRestore(end directory.RestorePhase) func(*operated) {
	return func(c *operated) {
		t := c.t
		if r := must(c.conn.Directory(t.Context())).Restore; r == nil || r.Phase != end {
			t.Fatalf("want a restore that is %s, got %+v", end, r)
		}
		if end == directory.RestoreCancelled {
			checkAccounts(t, c.Dir, 20, "changed")
			c.run("restore", filepath.Join(c.Dir, "..", "backup"), "--table", "bank", "--yes")
		}
		checkAccounts(t, c.Dir, 10, "saved")
		_, _, err := openBank(t, c.Dir).Txn(t.Context(), kv.Txn{Then: putAccounts(10, "written")}) // no shard is still closed
		check(t, err)
		checkAccounts(t, c.Dir, 10, "written")
		checkWhole(t, c)
	}
}

const accountCount = 30

func putAccounts(first int, value string) (puts []kv.Op) {
	for i := range accountCount {
		puts = append(puts, kv.Put{Key: fmt.Append(nil, "account", first+i), Value: []byte(value)})
	}
	return puts
}

// checkAccounts requires that the table "bank" holds exactly what putAccounts writes.
func checkAccounts(t *testing.T, dir string, first int, value string) {
	t.Helper()
	all, _, err := openBank(t, dir).Range(t.Context(), kv.Range{Interval: everything})
	check(t, err)
	var got, want []string
	for _, p := range all.KVs {
		got = append(got, fmt.Sprintf("%s=%s", p.Key, p.Value))
	}
	for i := range accountCount {
		want = append(want, fmt.Sprintf("account%d=%s", first+i, value))
	}
	equal(t, got, want...)
}

// checkFences requires that neither transaction has any effect, and that their keys can be written.
func checkFences(c *operated) {
	t := c.t
	c.awaitLocks()
	for _, keyspace := range []string{"left", "right"} {
		equal(t, allPairs(t, c.Dir, keyspace), "key=before")
	}
	testcluster.NewCLI(t, c.tagma).Stdin("\nput key after\nput key after --keyspace right\n\n").
		Output("txn", "--keyspace", "left", "--dir", c.Dir, "--timeout", "1m")
	for _, keyspace := range []string{"left", "right"} {
		equal(t, allPairs(t, c.Dir, keyspace), "key=after")
	}
	checkWhole(t, c)
}

// checkWhole compares every row with its group's certified state root, by way of a backup.
func checkWhole(t *testing.T, c *operated) {
	backup := filepath.Join(t.TempDir(), "backup")
	c.run("backup", backup)
	output(t, "", c.tagma, "verify", backup)
	c.requireNoEvidence()
}
