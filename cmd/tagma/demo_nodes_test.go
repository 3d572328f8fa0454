package main

import (
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testport"
)

func TestRestartedDemoFollowsMembership(t *testing.T) {
	t.Parallel()
	c := startDemo(t)
	restart := func() {
		t.Helper()
		if err := c.stop(); err != nil {
			t.Fatal(err)
		}
		c.start()
	}
	c.ok("", "node", "add", "--address", testport.Address(t), "--wait=false")
	c.ok("", "config", "set", "rebalance", "off", "--wait") // also waits for a certified directory that lists the node
	if restart(); nodePID(filepath.Join(c.dir, "node-4")) == 0 {
		t.Fatal("the added node is not running")
	}
	c.ok("", "node", "remove", "4", "--wait", "--force")
	restart()
	if nodes, err := readDemoNodes(c.dir); err != nil || len(nodes) != 4 {
		t.Fatalf("after a removal the demo starts %+v: %v", nodes, err)
	}
}
