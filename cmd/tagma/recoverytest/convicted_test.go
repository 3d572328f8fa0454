//go:build unix

package recoverytest

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/node"
)

// withConviction returns a cluster in which node 3 is convicted, and keeps its seats in both groups. The backup
// "early" is from before that.
func withConviction(t *testing.T) (*cluster, *directory.Conviction) {
	testenv.FullTier(t)
	c := newCluster(t, 6, func(g *client.Genesis) { twoGroups(g); g.Demo = true })
	x, current := c.client("old"), c.follow("old")
	c.tagma("config set remove-liars off")
	c.check(c.increment(x, inSecond))
	c.tagma("backup early")
	c.stop("old/node-3")
	c.nodes.Start(3, node.Options{Behave: testcluster.Equivocate})
	testcluster.Until(c, "node 3 is convicted", func() bool {
		c.check(c.increment(x, inFirst))
		return current().Convicted(3)
	})
	return c, current().Conviction(1)
}

// requireRecord checks that a running cluster has a conviction with its proof, and returns its directory.
func (c *cluster) requireRecord(dir string, old *directory.Conviction) *directory.Snapshot {
	c.Helper()
	x := c.client(dir)
	c.check(c.increment(x, inFirst))
	c.requireCounter(x, inSecond, 1, 1)
	s := c.follow(dir)()
	kept := s.Conviction(old.ID)
	if kept == nil || kept.Key != old.Key || kept.Address != old.Address || s.Removals.Enabled {
		c.Fatalf("%s has the record %+v and %+v", dir, kept, s.Removals)
	}
	proof := testcluster.Admin(c, client.Options{Dir: c.path(dir + "/operator"), Timeout: patience}).LieProof(c.Context(), s, kept)
	if proof == nil || proof.Digest() != old.Proof {
		c.Fatalf("%s has the proof %+v", dir, proof)
	}
	c.check(proof.Verify(c.nodes.Genesis.Params.Params(), auth.Ed25519{}))
	return s
}

func TestConvictionOutlastsRestoresAndRebuilds(t *testing.T) {
	c, old := withConviction(t)
	c.tagma("backup late")
	c.tagma("config set max-txn-ops 100") // the operator's directory records the conviction
	c.stop("old/node-*")

	c.exits(0, "left out "+old.Address+", which is convicted", "restore early --operator old/operator --dir unused")
	c.exits(0, "LOST", "recover quorum --from old/node-2 --from old/node-3 --from old/node-4")
	named := " --operator old/operator"
	for _, n := range c.nodes.Genesis.Nodes {
		named += " --node " + n.Address
	}
	c.exits(1, "--pardon "+old.Address, "restore late --dir pardoned"+named)
	for _, step := range []struct {
		dir, line string
		ending    directory.Ending
	}{
		{"rebuilt", "recover quorum --from old/node-1 --from old/node-2 --from old/node-3 --from old/node-4 --yes", directory.EndedByRemoval},
		{"pardoned", "restore late --pardon " + old.Address + named, directory.EndedByPardon},
	} {
		c.exits(0, "convicted of lying", step.line+" --spare-keys --dir "+step.dir)
		c.start(step.dir + "/node-*")
		s := c.requireRecord(step.dir, old)
		listed := slices.ContainsFunc(s.Nodes, func(n *directory.Node) bool { return n.Address == old.Address })
		if x := s.Conviction(old.ID); x.Ending != step.ending || listed != (step.ending == directory.EndedByPardon) || len(s.Convictions()) != 1 {
			t.Errorf("%s has %+v; the host is listed: %t", step.dir, x, listed)
		}
		c.exits(0, step.ending.String(), "evidence ls --dir "+step.dir)
		c.exits(0, "", "events --kind conviction --dir "+step.dir)
		c.stop(step.dir + "/node-*")
	}
}

func TestGroupIsRepairedWithoutTrustingItsConvictedSurvivor(t *testing.T) {
	c, old := withConviction(t)
	c.tagma("node add --address " + testport.Address(t))
	c.start("old/node-6")
	c.stop("old/node-[45]")
	c.exits(1, "may lose acknowledged writes", "recover --destroyed 4,5 --yes")
	c.exits(0, "complete", "recover --destroyed 4,5 --accept-loss --yes")
	s := c.requireRecord("old", old)
	if g := s.LiveGroups()[1]; slices.Contains(g.Seats.Nodes, 3) || g.LostFrom != 1 || !s.Convicted(3) {
		t.Errorf("the new group is %+v, and the conviction %+v", g, s.Conviction(old.ID))
	}
}

func TestGroupIsRefoundedWithoutTrustingItsConvictedSurvivor(t *testing.T) {
	c, old := withConviction(t)
	c.tagma("node add --address " + testport.Address(t))
	c.start("old/node-6")
	c.stop("old/node-[45]")
	c.tagma("recover condemn 1")
	c.requireFences()
	const line = "recover group 1 --from old/node-2 --from old/node-3 --destroyed 4,5"
	c.exits(1, "acknowledged writes may be lost", line)
	c.exits(1, "node 3 is convicted of lying", line+" --accept-loss --members 0,1,2,3")
	c.tagma(line + " --accept-loss")
	s := c.requireRecord("old", old)
	if g := s.LiveGroups()[1]; slices.Contains(g.Seats.Nodes, 3) || g.LostFrom != 1 {
		t.Errorf("the new group is %+v", g)
	}
}
