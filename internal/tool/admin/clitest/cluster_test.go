package clitest

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

func TestOperatorCommands(t *testing.T) {
	binary := testcluster.Tagma(t)
	for name, test := range map[string]func(*cluster){"signatures": testSignatures, "groups": testGroups, "one node": testOneNode, "fleets": testFleets,
		"accusations": testAccusations, "convictions": testConvictions} {
		t.Run(name, func(t *testing.T) {
			if name != "signatures" && name != "one node" {
				testenv.FullTier(t)
			}
			t.Parallel()
			root := t.TempDir()
			cli := testcluster.NewCLI(t, binary, "TAGMA_DIR=c", "TAGMA_TIMEOUT=1m").In(root).Stdin("password\n")
			test(&cluster{testcluster.Attach(t, filepath.Join(root, "c")), t, binary, cli})
		})
	}
}

// cluster runs commands in the parent of its directory, which is named "c".
type cluster struct {
	*testcluster.Processes
	t      *testing.T
	binary string
	cli    testcluster.CLI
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
	c.cli.Init("c", nodes, strings.Fields(flags)...)
	for id := range nodes - 1 {
		c.Start(id, c.binary)
	}
	c.Start(nodes-1, c.binary, last...)
	c.eventually(0, "OK", "put key value")
}

func (c *cluster) run(code int, says, line string) (string, error) {
	r := c.cli.Run(strings.Fields(line)...)
	return r.Text(), r.Check(code, says)
}

func (c *cluster) expect(code int, says, line string) string {
	c.t.Helper()
	return c.cli.Expect(code, says, strings.Fields(line)...)
}

func (c *cluster) eventually(code int, says, line string) (out string) {
	c.t.Helper()
	testcluster.Await(c.t, func() (err error) {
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

func testOneNode(c *cluster) {
	c.found(1, "--set remove-liars=off")
	c.expect(0, "`tagma config set remove-liars on`", "upgrade")
	c.expect(0, "complete", "config set view-timeout 2s")
	c.expect(0, `"view-timeout":"2s"`, "config ls -w json --dir c/operator")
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
	c.expect(0, "complete", "config set rebalance on --dir next")
	c.expect(0, "the cluster moves replicas to new nodes", "node add --dir next --propose more --address "+testport.Address(c.t))
}
