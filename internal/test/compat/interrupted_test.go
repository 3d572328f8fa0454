package compat

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// TestInterruptedFixture opens what v0.4 wrote. The copies share their ports.
func TestInterruptedFixture(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	dir := Unpack(t, Interrupted)
	for i, name := range []string{"uploading", "settling", "checking", "closing", "switching", "finished", "cancelled"} {
		t.Run(name, func(t *testing.T) {
			checkStagedRestore(t, startNode0(t, filepath.Join(dir, name)), directory.RestorePhase(i), filepath.Join(dir, "backup"))
		})
	}
	t.Run("fences", func(t *testing.T) { checkFences(t, startNode0(t, filepath.Join(dir, "fences"))) })
}

// startNode0 starts only the node with group 0, so that the interrupted work cannot go on yet.
func startNode0(t *testing.T, dir string) *operated {
	nodes, _ := attachDirAtOwnPorts(t, dir)
	nodes.Start(0, testcluster.Tagma(t))
	return operate(t, nodes)
}

// checkStagedRestore requires that the table, which has a shard on each node, ends up wholly restored.
// A decided restore must end as decided. An undecided one has timed out unless the clock is close to the
// fixture's. The table must then be wholly unchanged, until the operator repeats the command.
func checkStagedRestore(t *testing.T, c *operated, phase directory.RestorePhase, backup string) {
	r := c.await("the restore", func(s *directory.Snapshot) bool { return s.Restore != nil }).Restore
	timedOut := r.Phase == directory.RestoreCancelled && r.Reason == "it timed out while "+phase.String()
	if r.Phase != phase && !timedOut {
		t.Fatalf("want a restore that is %s, got %+v", phase, r)
	}
	c.Start(1, c.tagma)
	r = c.await("the end of the restore", func(s *directory.Snapshot) bool {
		return noneBusy(s) && (!s.Restore.Running() || s.Restore.Phase == directory.RestoreUploading)
	}).Restore
	t.Logf("the restore is %s %s", r.Phase, r.Reason)
	decided := phase == directory.RestoreSwitching || phase == directory.RestoreFinished
	if (decided && r.Phase != directory.RestoreFinished) || (phase == directory.RestoreCancelled && r.Phase != phase) {
		t.Fatalf("a restore that was %s has ended as %+v", phase, r)
	}
	if r.Phase != directory.RestoreFinished {
		checkAccounts(t, c.Dir, 20, "changed")
		c.run("restore", backup, "--table", "bank", "--yes")
	}
	checkAccounts(t, c.Dir, 10, "saved")
	_, _, err := openBank(t, c.Dir).Txn(t.Context(), kv.Txn{Then: putAccounts(10, "written")}) // no shard is still closed
	check(t, err)
	checkAccounts(t, c.Dir, 10, "written")
	checkWhole(t, c)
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

// checkFences requires that the coordinator keeps its lock until it hears from the fenced participant,
// and that neither transaction then has any effect.
func checkFences(t *testing.T, c *operated) {
	s := c.await("the directory", func(*directory.Snapshot) bool { return true })
	c.awaitLocksIn([]*directory.Group{s.Owner([]byte("left"))}, "left waits for right")
	c.Start(1, c.tagma)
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

// checkWhole compares every row with its group's certified state root, by way of a backup. It then stops both nodes.
func checkWhole(t *testing.T, c *operated) {
	backup := filepath.Join(t.TempDir(), "backup")
	c.run("backup", backup)
	output(t, "", c.tagma, "verify", backup)
	c.requireNoEvidence()
	c.Stop(0, 1)
}
