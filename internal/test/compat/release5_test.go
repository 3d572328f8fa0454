package compat

import (
	"path/filepath"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// checkAccused requires that the evidence against node 2 is kept. The signed proposal names the old cluster.
func checkAccused(c *operated) {
	t := c.t
	equal(t, pairs(t, connect(t, c.Dir, "default"), kv.Range{Interval: kv.Prefix([]byte("last"))}), "last=acknowledged")
	checkEvidence(c, Accused)
	commandFails(t, "cluster", c.tagma, "proposal", "submit", filepath.Join(c.Dir, "proposal"), "--dir", c.Dir, "--timeout", "1m")
}

// checkRepaired requires that the node whose repair was unfinished has the whole state.
func checkRepaired(c *operated) {
	c.awaitHealth(protocol.OldestServed)
	c.requireNoEvidence()
	c.Stop(3) // every quorum now has node 0
	equal(c.t, allPairs(c.t, c.Dir, "default"), storedOrders()...)
}
