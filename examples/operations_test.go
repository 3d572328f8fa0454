package examples

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// awaitCheckpoint waits until all nodes are ready and stand at one stable checkpoint.
func (c *cluster) awaitCheckpoint() {
	c.t.Helper()
	cl := testcluster.Connect(c.t, client.Options{Dir: c.Dir})
	defer cl.Close()
	testcluster.Until(c.t, "a common checkpoint", func() bool {
		ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
		probes, ready := cl.Probe(ctx), true
		cancel()
		for _, p := range probes {
			ready = ready && p.Report != nil && p.Report.State == "" && p.Report.Stable == p.Report.Executed && p.Report.Stable == probes[0].Report.Stable
		}
		return ready
	})
}

// TestOperateACounter repairs, replaces, backs up, restores and recovers a cluster
// with a custom machine, and tries the wrong program at each step.
func TestOperateACounter(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	const wrong = `the state machine "counter"`
	c := newCluster(t, "counter", "node")
	old, work := c.Dir, t.TempDir()
	tagma, dir := testcluster.NewCLI(t, testcluster.Tagma(t)), c.NodeDir
	c.awaitCheckpoint()
	c.awaitService("add", c.Dir, "0")
	c.run("add", c.Dir, "5")

	c.Kill(2)
	if err := errors.Join(os.RemoveAll(filepath.Join(dir(2), "log")), os.RemoveAll(filepath.Join(dir(2), "rows"))); err != nil {
		t.Fatal(err)
	}
	tagma.Expect(1, wrong, "start", dir(2))
	c.start(2)
	c.awaitCheckpoint()

	c.Kill(2)
	if err := os.RemoveAll(dir(2)); err != nil {
		t.Fatal(err)
	}
	tagma.Expect(0, "its own program", "node", "replace", "2", "--dir", c.Dir, "--out", dir(2))
	tagma.Expect(1, wrong, "start", dir(2))
	c.start(2)
	c.awaitCheckpoint()
	c.awaitService("add", c.Dir, "0")
	c.run("add", c.Dir, "7")
	c.awaitCheckpoint()

	c.Stop(2)
	c.Kill(0, 1, 3)
	backup, restored, recovered, operator := filepath.Join(work, "backup"), filepath.Join(work, "restored"), filepath.Join(work, "recovered"), filepath.Join(old, "operator")
	tagma.Expect(1, wrong, "start", dir(1))
	testcluster.NewCLI(t, testcluster.Program(t, "examples/ledger")).Expect(1, wrong, "start", dir(2))
	tagma.Expect(1, wrong, "backup", dir(1), backup)
	tagma.Expect(1, wrong, "recover", "quorum", "--from", dir(1), "--from", dir(3), "--dir", recovered, "--yes")
	c.run("recover", recovered, operator, dir(1), dir(3))
	c.run("backup", dir(2), backup)
	tagma.Expect(0, "a quorum signed it", "verify", backup)
	tagma.Expect(0, "its own program", "restore", backup, "--dir", filepath.Join(work, "other"), "--operator", operator)
	c.run("restore", restored, operator, backup)
	for _, c.Dir = range []string{recovered, restored} {
		tagma.Expect(1, wrong, "start", dir(0))
		for id := range 4 {
			c.start(id)
		}
		c.awaitCheckpoint()
		c.awaitService("add", c.Dir, "0")
		if got := c.run("add", c.Dir, "0"); got != "12" {
			t.Errorf("the counter in %s is %s, want 12", c.Dir, got)
		}
		c.Kill(0, 1, 2, 3)
	}
}
