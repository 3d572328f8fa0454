package clitest

import (
	"os"
	"path/filepath"
	"strings"
)

// testAccusations runs protocol 5, which has no convictions. The liar sheds its key and then its
// seats, its accusers restart, and it stays accused until an operator removes it.
func testAccusations(c *cluster) {
	c.found(5, "--protocol 5 --group-size 4 --demo --set rebalance=off", "--byzantine", "lie")
	c.awaitSignedEvidence()
	c.eventually(4, `"standing":"proven"`, "status -w json")
	c.Stop(4)
	c.check(os.RemoveAll(filepath.Join(c.NodeDir(4), "log")))
	c.Start(4, c.binary)
	c.eventually(0, "Node 4 got the new key", "events")
	c.eventually(4, `"standing":"attested"`, "status -w json")
	c.eventually(0, "complete", "node drain 4 --wait")
	c.Stop(0, 1, 2, 3, 4)
	for id := range 4 {
		c.Start(id, c.binary)
	}
	c.eventually(0, "OK", "put key value")
	c.eventually(4, "node 4 has lied in group", "status")
	c.eventually(0, " signed ", "evidence ls")
	if out := c.eventually(4, "node 4 has lied", "doctor"); strings.Contains(out, "host of node 4") {
		c.t.Errorf("doctor advises a step on the liar's host:\n%s", out)
	}
	c.eventually(0, "complete", "node remove 4 --wait")
	c.eventually(0, "healthy", "status")
	c.expect(0, "no evidence", "evidence ls")
}
