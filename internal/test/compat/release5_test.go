package compat

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// TestAccusedFixture opens what scripts/fixtures.sh wrote with v0.5.
func TestAccusedFixture(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	tagma, orders := testcluster.Tagma(t), kv.Range{Interval: kv.Prefix([]byte("orders/39")), Limit: 1}
	t.Run("files", func(t *testing.T) {
		dir := Unpack(t, Accused)
		items := must(filepath.Glob(filepath.Join(dir, "export", "*.evidence")))
		output(t, dir, tagma, append([]string{"evidence", "verify", "--dir", "export"}, items...)...)
		if out := output(t, dir, tagma, "receipt", "verify", "receipt.json", "--genesis", "client/genesis.json"); !strings.Contains(out, "hello") {
			t.Errorf("the receipt proves:\n%s", out)
		}
		equal(t, pairs(t, connect(t, restoreOnOneNode(t, dir, "backup").Dir, "default"), orders), "orders/390=order 390")
	})
	t.Run("cluster", func(t *testing.T) {
		c := startUnfinished(t, Accused)
		equal(t, pairs(t, connect(t, c.Dir, "default"), kv.Range{Interval: kv.Prefix([]byte("last"))}), "last=acknowledged")
		testcluster.Await(t, func() error { // the node that has it may be the last to start
			return testcluster.NewCLI(t, tagma).Run("evidence", "ls", "--dir", c.Dir).Check(0, "signed")
		})
		c.run("restore", filepath.Join(c.Dir, "default.db"), "--keyspace", "copy")
		equal(t, pairs(t, connect(t, c.Dir, "copy"), orders), "orders/390=order 390")
		c.run("proposal", "submit", filepath.Join(c.Dir, "proposal"))
	})
}

// TestRepairingFixture requires that this build finishes a repair that v0.5 has begun.
func TestRepairingFixture(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startUnfinished(t, Repairing)
	c.awaitHealth(5)
	c.requireNoEvidence()
	c.Stop(3) // every quorum now has node 0
	if all := allPairs(t, c.Dir, "default"); len(all) != 300 || all[299] != "orders/399=order 399" {
		t.Errorf("the cluster has %d keys", len(all))
	}
}
