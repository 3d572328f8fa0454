package clitest

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testport"
)

func TestOperatorCommands(t *testing.T) {
	binary := compat.CurrentBinary(t)
	for name, test := range map[string]func(*cluster){"signatures": testSignatures, "groups": testGroups, "protocol1": testProtocol1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(&cluster{compat.NewCluster(t, filepath.Join(t.TempDir(), "c")), t, binary})
		})
	}
}

// cluster runs commands in the parent of its directory, which is named "c".
type cluster struct {
	*compat.Cluster
	t      *testing.T
	binary string
}

func (c *cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) path(name string) string { return filepath.Join(filepath.Dir(c.Dir), name) }

// found creates the cluster and starts its nodes, with flags for the last.
func (c *cluster) found(nodes int, flags string, last ...string) {
	c.t.Helper()
	c.expect(0, "", fmt.Sprintf("init --nodes %d --base-port %d %s", nodes, testport.Range(c.t, nodes), flags))
	for id := range nodes - 1 {
		c.Start(id, c.binary)
	}
	c.Start(nodes-1, c.binary, last...)
	c.eventually(0, "OK", "put key value")
}

func (c *cluster) run(code int, says, line string) (string, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.binary, strings.Fields(line)...)
	cmd.Dir, cmd.Env, cmd.Stdin = c.path(""), []string{"TAGMA_DIR=c", "TAGMA_TIMEOUT=1m"}, strings.NewReader("password\n")
	began := time.Now()
	out, err := cmd.CombinedOutput()
	c.t.Logf("tagma %s (%v)\n%.1500s", line, time.Since(began).Round(time.Millisecond), out)
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), says) {
		return "", fmt.Errorf("tagma %s: %v; want exit code %d and %q", line, err, code, says)
	}
	return string(out), nil
}

func (c *cluster) expect(code int, says, line string) string {
	c.t.Helper()
	out, err := c.run(code, says, line)
	c.check(err)
	return out
}

func (c *cluster) eventually(code int, says, line string) (out string) {
	c.t.Helper()
	compat.Eventually(c.t, func() (err error) {
		out, err = c.run(code, says, line)
		return err
	})
	return out
}

func decode[T any](c *cluster, text string) (value T) {
	c.t.Helper()
	c.check(json.Unmarshal([]byte(text), &value))
	return value
}

func testProtocol1(c *cluster) {
	c.found(1, "--protocol 1")
	for _, line := range []string{"config set view-timeout 2s", "client add --out app", "node drain 0", "group resize 4", "keyspace ls", "node replace 0 --propose p"} {
		c.expect(1, "tagma upgrade", line)
	}
	c.eventually(0, "protocol 1", "status")
	c.expect(0, "upgraded from version 1", "upgrade --yes")
	c.expect(0, "complete", "config set view-timeout 2s")
	c.expect(0, `"view-timeout":"2s"`, "config ls -w json --dir c/operator")
	c.expect(0, "(hash ", "keyspace ls")
	c.expect(0, "OK", "put key again")
	c.expect(0, "default", "keyspace ls")

	for _, line := range []string{"user add root", "user grant-role root root", "auth enable"} {
		c.expect(0, "", line)
	}
	c.expect(1, "user", "get key")
	c.expect(0, "complete", "keyspace reset-access default")
	c.expect(0, "again", "get key")
	c.expect(0, "root", "user list")

	c.expect(0, "node ID 1", "node add --address "+testport.Address(c.t))
	c.Start(1, c.binary)
	c.eventually(0, "complete", "group resize 2 --wait")
	c.expect(0, "fault tolerance: A group tolerates 0 faulty of 1 replicas (now 0 of 2)", "group resize 1 --propose shrink")
	c.eventually(0, "complete", "group resize 1 --remove 0 --wait")
	c.eventually(0, `"replicas":[{"id":1,`, "status -w json")
	c.expect(0, "again", "get key")

	c.expect(0, "", "keygen operator next --name next")
	c.expect(1, "threshold would be", "operator remove operator")
	c.expect(0, "complete", "operator add next")
	c.expect(0, "", "adopt c/operator/genesis.json next") // no node of the genesis is left
	c.expect(0, "complete", "operator remove operator --dir next")
	c.expect(0, "1 of 1 operators", "operator ls")
	c.expect(1, "not an operator key", "config set rebalance on")

	spares := fmt.Sprintf("node add --dir next --address %s --address %s --address %s", testport.Address(c.t), testport.Address(c.t), testport.Address(c.t))
	c.expect(0, "fault tolerance: A group tolerates 0 faulty of 1 replicas", spares)
	c.expect(0, "tagma receipt anchor", "group resize 4 --dir next --propose grow")
}
