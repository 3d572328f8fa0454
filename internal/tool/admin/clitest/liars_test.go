package clitest

import (
	"os"
	"strings"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// testAccusations has a liar that is drained of its seats. Its accusers restart, and it is reported
// until an operator removes it.
func testAccusations(c *cluster) {
	c.found(5, "--group-size 4 --demo --set remove-liars=off --set rebalance=off", "--byzantine", "lie")
	c.awaitEvidence(" signed ")
	c.eventually(0, "convicted (removal: disabled)", "node ls")
	c.eventually(0, "complete", "node drain 4 --wait")
	testcluster.Until(c.t, "the end of the liar's process", c.Node(4).Exited)
	c.Stop(0, 1, 2, 3)
	for id := range 4 {
		c.Start(id, c.binary)
	}
	c.eventually(0, "OK", "put key value")
	c.eventually(4, "`tagma node remove 4", "status")
	c.eventually(0, "convicted", "evidence ls")
	if out := c.eventually(4, "tagma node remove 4", "doctor"); strings.Contains(out, "host of node 4") {
		c.t.Errorf("doctor advises a step on the liar's host:\n%s", out)
	}
	c.eventually(0, "complete", "node remove 4 --wait")
	c.eventually(0, "healthy", "status")
}

// testConvictions has a liar that keeps its seat for want of a spare node, then because of the setting,
// then loses it, and is pardoned.
func testConvictions(c *cluster) {
	c.found(4, "--demo --set rebalance=off --set probe-interval=1s", "--byzantine", "lie")
	c.check(os.CopyFS(c.path("app"), os.DirFS(c.path("c/client"))))
	c.check(os.Chmod(c.path("app/key.pem"), 0o600))
	c.awaitEvidence(" signed ")
	c.eventually(0, "convicted (removal: no spare)", "node ls")
	c.eventually(4, "add a node with `tagma node add", "status")
	c.expect(0, "convicted", "evidence ls --dir app")
	c.expect(1, "node 0 is not convicted", "node replace 0 --pardon none")
	c.expect(2, "keeps its address", "node replace 3 --pardon memory --address 127.0.0.1:1")
	c.expect(2, "needs the cause", "node replace 3 --pardon=")

	c.expect(0, "complete", "config set remove-liars off")
	c.expect(0, "", "node add --force --out c/node-4 --address "+testport.Address(c.t))
	c.Start(4, c.binary)
	c.eventually(0, "convicted (removal: disabled)", "node ls")
	c.eventually(4, "config set remove-liars on", "doctor")
	c.expect(0, "complete", "config set remove-liars on")
	c.eventually(0, "Convicted node 3 has no seat left", "events --kind conviction")
	testcluster.Until(c.t, "the end of the liar's process", c.Node(3).Exited)
	c.Node(3).Stderr.Find("because it is convicted of lying")
	c.eventually(4, "`tagma node remove 3", "status")
	if out := c.eventually(4, "tagma node remove 3", "doctor"); strings.Contains(out, "host of node 3") || strings.Contains(out, "destroyed") {
		c.t.Errorf("doctor takes the liar for a node that is down:\n%s", out)
	}

	c.eventually(0, "is replaced", "node replace 3 --pardon memory --out c/node-5")
	c.Start(5, c.binary)
	c.Node(5).Stderr.Find("msg=running") // the cluster is healthy without this node, which has no seat
	c.eventually(0, "healthy", "status")
	c.expect(0, "pardoned", "evidence ls --dir app")
	c.expect(0, "that needs an operator's directory", "evidence export nothing --dir app")
	files := decode[struct{ Files []string }](c, c.expect(0, "", "evidence export incident -w json")).Files
	if len(files) != 1 {
		c.t.Fatalf("the export has %q, and must have the proof alone", files)
	}
	c.Stop(0, 1, 2, 4, 5)
	c.expect(0, "proven: replica 3", "evidence verify --dir incident "+files[0])
	c.expect(0, "proven: replica 3", "evidence verify --dir app "+files[0])
	proof := []byte(c.read(files[0]))
	proof[40] ^= 1 // in the key of the first member
	c.check(os.WriteFile(c.path("changed"), proof, 0o600))
	c.expect(4, "records no conviction with this proof", "evidence verify --dir incident changed")
}
