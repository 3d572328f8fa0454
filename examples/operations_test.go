package examples

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
)

// command runs one of the built programs and checks its exit code and output.
func (c *cluster) command(code int, want, program string, args ...string) string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(binaries, program), args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
		c.t.Fatalf("%s %v: want exit %d and %q, got %v\n%s", program, args, code, want, err, out)
	}
	return string(out)
}

// awaitCheckpoint waits until all nodes are ready and stand at one stable checkpoint.
func (c *cluster) awaitCheckpoint() {
	c.t.Helper()
	cl, err := client.Open(client.Options{Dir: c.dir})
	if err != nil {
		c.t.Fatal(err)
	}
	defer cl.Close()
	for end, poll := time.Now().Add(time.Minute), time.Tick(50*time.Millisecond); time.Now().Before(end); <-poll {
		ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
		probes, ready := cl.Probe(ctx), true
		cancel()
		for _, p := range probes {
			ready = ready && p.Report != nil && p.Report.State == "" && p.Report.Stable == p.Report.Executed && p.Report.Stable == probes[0].Report.Stable
		}
		if ready {
			return
		}
	}
	c.t.Fatal("the nodes reach no common checkpoint")
}

// TestOperateACounter repairs, replaces, backs up, restores and recovers a cluster
// with a custom machine, and tries the wrong program at each step.
func TestOperateACounter(t *testing.T) {
	t.Parallel()
	const wrong = `the state machine "counter"`
	c := newCluster(t, "counter")
	old, work := c.dir, t.TempDir()
	dir := func(id int) string { return filepath.Join(c.dir, fmt.Sprint("node-", id)) }
	c.awaitCheckpoint()
	c.run("add", c.dir, "5")

	c.kill(2)
	if err := errors.Join(os.RemoveAll(filepath.Join(dir(2), "log")), os.RemoveAll(filepath.Join(dir(2), "rows"))); err != nil {
		t.Fatal(err)
	}
	c.command(1, wrong, "tagma", "start", dir(2))
	c.start(2)
	c.awaitCheckpoint()

	c.kill(2)
	if err := os.RemoveAll(dir(2)); err != nil {
		t.Fatal(err)
	}
	c.command(0, "its own program", "tagma", "node", "replace", "2", "--dir", c.dir, "--out", dir(2))
	c.command(1, wrong, "tagma", "start", dir(2))
	c.start(2)
	c.awaitCheckpoint()
	c.run("add", c.dir, "7")
	c.awaitCheckpoint()

	if err := errors.Join(c.nodes[2].Process.Signal(syscall.SIGTERM), c.nodes[2].Wait()); err != nil {
		t.Fatal(err)
	}
	for id := range c.nodes {
		c.kill(id)
	}
	backup, restored, recovered, operator := filepath.Join(work, "backup"), filepath.Join(work, "restored"), filepath.Join(work, "recovered"), filepath.Join(old, "operator")
	c.command(1, wrong, "tagma", "start", dir(1))
	c.command(1, wrong, "ledger", "node", dir(2))
	c.command(1, wrong, "tagma", "backup", dir(1), backup)
	c.command(1, wrong, "tagma", "recover", "quorum", "--from", dir(1), "--from", dir(3), "--dir", recovered, "--yes")
	c.run("recover", recovered, operator, dir(1), dir(3))
	c.run("backup", dir(2), backup)
	c.command(0, "a quorum signed it", "tagma", "verify", backup)
	c.command(0, "its own program", "tagma", "restore", backup, "--dir", filepath.Join(work, "other"), "--operator", operator)
	c.run("restore", restored, operator, backup)
	for _, c.dir = range []string{recovered, restored} {
		c.command(1, wrong, "tagma", "start", dir(0))
		for id := range c.nodes {
			c.start(id)
		}
		c.awaitCheckpoint()
		if got := c.run("add", c.dir, "0"); got != "12" {
			t.Errorf("the counter in %s is %s, want 12", c.dir, got)
		}
		for id := range c.nodes {
			c.kill(id)
		}
	}
}
