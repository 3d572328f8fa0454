//go:build unix

package recoverytest

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/lab/proxy"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// hide restarts the cluster so that only its nodes reach some of them, as behind a firewall.
func (c *cluster) hide(ids ...int) (addresses map[int]string) {
	c.stop("old/node-*")
	addresses = map[int]string{}
	for _, id := range ids {
		addresses[id] = testport.Address(c)
	}
	for _, dir := range c.glob("old/node-*") {
		c.nodes.StartDir(dir, node.Options{Addresses: addresses})
	}
	return addresses
}

func TestRecoverAsksTheClusterWhoIsUp(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 8, func(g *client.Genesis) {
		twoGroups(g)
		g.Groups[1].Nodes = []int{4, 5, 6, 7}
	})
	registered, hidden := c.nodes.Genesis.Nodes[0].Address, c.hide(0, 2, 3, 4, 5, 6, 7)
	stopForward := c.forwardWithoutTunnels(registered, hidden[0])
	c.tagma("put k v --via 0 --keyspace " + inSecond)
	const cutOff = "this host cannot reach them"
	if text := c.exits(0, cutOff, "recover --via 0"); !strings.Contains(text, "every group has its quorum") || strings.Contains(text, "--yes") {
		t.Errorf("the plan is:\n%s", text)
	}
	const giveUp = "recover --via 0 --destroyed 4,5,6,7 --accept-empty --accept-loss "
	c.exits(1, cutOff, giveUp+"--yes")
	c.exits(1, cutOff, giveUp+"--propose giveup.txt --faulty 4")
	c.exits(2, "which tolerates 1", giveUp+"--yes --faulty 4,5")
	c.exits(1, cutOff, "recover condemn 1 --via 0")
	c.exits(1, "reaches too few", "recover condemn 1 --via 0 --faulty 1")

	stopForward() // through node 0's tunnels, the hidden nodes answer for themselves
	forward, err := proxy.NewAt(nil, registered, hidden[0])
	c.check(err)
	defer forward.Close()
	c.exits(0, "every group has its quorum", "recover --via 0")
	c.exits(2, "node 4 answers, so it is not destroyed", giveUp+"--yes")
	c.exits(0, "k\nv", "get k --via 0 --keyspace "+inSecond)
}

// Node 5 is lost. Node 4 stands for a liar that answers the other nodes to prevent a recovery.
func TestFaultyNodeCannotVetoARecovery(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 6, twoGroups)
	c.check(c.increment(c.client("old"), inSecond))
	addresses := c.hide(4)
	c.stop("old/node-[45]")
	liar, err := node.Start(node.Options{Dir: c.path("old/node-4"), Addresses: addresses})
	c.check(err)
	defer func() { liar.Stop(); _ = liar.Wait() }() // it halts once it learns that it is declared destroyed
	c.exits(0, "submit recover.txt --wait --dir old --faulty 4", "recover --faulty 4 --destroyed 4,5 --propose recover.txt")
	c.tagma("proposal sign recover.txt --dir old/operator")
	c.exits(1, "node 4 is declared destroyed, but it answers", "proposal submit recover.txt")
	c.tagma("proposal submit recover.txt --wait --faulty 4")
	c.requireCounter(c.client("old"), inSecond, 1, 1)
}

func TestRecoverQuorumChecksItsSurvivors(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(*client.Genesis) {})
	c.stop("old/node-2") // so that all others take part in the write
	c.logIn(c.client("old"))
	c.check(c.increment(c.client("old"), "shop"))
	c.stop("old/node-*")
	c.exits(0, "needs no recovery: start nodes 0,1,2,3", "recover --timeout 1s")
	for _, name := range []string{"node-1", "node-3"} {
		c.check(errors.Join(os.CopyFS(c.path(name), os.DirFS(c.path("old/"+name))), os.Chmod(c.path(name+"/key.pem"), 0o600)))
	}
	for _, wrong := range []string{"mistyped", "old/client"} {
		c.exits(1, "only the directories of surviving nodes", "recover quorum --from node-1 --from "+wrong)
	}
	c.exits(1, "old exists and is not empty; name a new directory", "recover quorum --from old/node-1 --from old/node-3 --dir old --yes")
	c.start("old/node-[013]")
	const copies = "recover quorum --from node-1 --from node-3 --operator old/operator "
	for _, flags := range []string{"", "--dir new --yes", "--dir new --propose new.txt"} {
		c.exits(1, "nodes [0 1 3] of the old cluster are still running", copies+flags)
	}
	c.exits(2, "which tolerates 1", copies+"--dir new --yes --faulty 0,1,3")
	c.exits(1, "nodes [1 3] of the old", copies+"--dir new --yes --faulty 0")
	if made := c.glob("new*"); len(made) > 0 {
		t.Errorf("refused commands have left %v", made)
	}
	c.exits(0, "before the first of these nodes was stopped", copies+"--rehearsal")
	c.stop("old/node-[13]")
	if plan := c.exits(0, "needs no recovery: start nodes", "recover --timeout 1s"); strings.Contains(plan, "--yes") || strings.Contains(plan, "--accept") {
		t.Errorf("the plan gives up intact members:\n%s", plan)
	}
	c.exits(0, "every acknowledged write is in it", copies+"--faulty 0")

	c.stop("old/node-0")
	for _, path := range slices.Concat(c.glob("old/node-[01]/log"), c.glob("old/node-2/log/*")) {
		c.check(os.RemoveAll(path))
	}
	plan := c.exits(0, "can lose  THE LAST ACKNOWLEDGED WRITES", "recover --timeout 1s")
	c.exits(0, "all logins end, but users", "recover quorum --from old/node-3 -w json")
	dryRun := c.exits(0, "LOST", c.printedCommand(plan))
	c.exits(0, "LOST", c.printedCommand(dryRun))
	c.start("old-recovered/node-*")
	c.requireCounter(c.client("old"), "shop", 1, 1)
	c.requireLogin(c.client("old"), kv.CodeNotLoggedIn)
	c.exits(1, "nodes [0 1 2 3] of the old cluster are still running, or nodes with other keys", copies) // as after a rotation
}

func TestRecoverQuorumInstallsBesideItsOwnNodes(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 2, func(*client.Genesis) {})
	c.check(c.increment(c.client("old"), "shop"))
	c.stop("old/node-*")
	const line = "recover quorum --from old/node-0 "
	c.tagma(line + "--dir new --propose new.txt")
	c.tagma("proposal sign new.txt --dir old/operator")
	for _, dir := range []string{"new/node-0", "new/node-1"} {
		c.tagma(line + "--proposal new.txt --dir " + dir)
		c.start(dir)
	}
	c.requireCounter(c.client("old"), "shop", 1, 1)
}

// prepareHalf sends group 0 its part of a transaction with group 1, and returns how a recovery lists it.
func (c *cluster) prepareHalf(x *client.Client) (listed string) {
	part := kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("half")}}}
	digest := sha256.Sum256(part.Encode())
	testcluster.Await(c, func() error { // a slow machine may miss the deadline
		m := twophase.Manifest{Client: c.signer("client").Public(), Deadline: time.Now().UnixMilli() + twophase.Window/2,
			Parts: []twophase.Member{{Keyspace: inFirst, Digest: digest}, {Keyspace: inSecond, Digest: digest}}}
		listed = fmt.Sprintf("%q, due at %s: prepared in %q, and unconfirmed in %q", m.ID().Hash, time.UnixMilli(m.Deadline).UTC().Format(time.RFC3339), inFirst, inSecond)
		_, err := x.Keyspace(inFirst).Execute(c.Context(), kv.Prepare{Manifest: m.Encode(), Part: part})
		return err
	})
	return listed
}

func TestLossyRecoveriesNameTransactionsInDoubt(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 7, func(g *client.Genesis) {
		twoGroups(g)
		g.Groups[1].Nodes = []int{3, 4, 5, 6}
	})
	x := c.client("old")
	c.stop("old/node-6") // so that the survivor takes part in the write
	c.check(c.increment(x, inSecond))
	c.stop("old/node-[45]")
	listed := c.prepareHalf(x)
	requireRisk := func(text string) {
		t.Helper()
		if !strings.Contains(text, "HALF APPLIED") || !strings.Contains(text, `keyspaces "a"`) {
			t.Errorf("the keyspaces at risk are not named:\n%s", text)
		}
	}

	c.stop("old/node-*")
	requireRisk(c.exits(0, listed, "recover quorum --from old/node-2 --from old/node-3 --spare-keys --dir new --yes"))
	plan := c.exits(0, "group 1 has too few survivors", "recover --timeout 1s --destroyed 2,3,4,5,6")
	dryRun := c.exits(0, "dry run", c.printedCommand(plan))
	c.exits(0, listed, c.printedCommand(dryRun)) // group 1 starts empty

	c.start("old/node-[0-3]")
	c.check(c.increment(x, inFirst))
	plan = c.exits(0, "nothing was changed", "recover")
	if requireRisk(plan); !strings.Contains(plan, "deleted users") {
		t.Errorf("the plan does not warn of returning users:\n%s", plan)
	}
	c.exits(0, listed, "recover --destroyed 4,5,6 --accept-loss --yes")
}

func TestDestroyedNodeReturnsOnlyWithANewKey(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 6, twoGroups)
	current := c.follow("old")
	c.check(c.increment(c.client("old"), inSecond))
	c.stop("old/node-[45]")
	c.tagma("recover --destroyed 4,5 --yes")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for range 2 { // before it knows of the recovery, and afterwards
		if err := node.Run(ctx, node.Options{Dir: c.path("old/node-4")}); !errors.Is(err, node.ErrReplaced) || !strings.Contains(err.Error(), "`tagma node replace 4`") {
			t.Fatalf("the destroyed node ends with %v", err)
		}
	}
	if n := current().Node(4); n.State != directory.Evicted || len(n.Groups) > 0 {
		t.Errorf("the destroyed node is %+v", n)
	}
	c.exits(4, "tagma node replace 4", "doctor --timeout 2s") // it waits that long for the lost nodes
	c.tagma("node replace 4 --out fresh")
	c.start("fresh")
	testcluster.Until(c, "the new key to be active", func() bool { return current().Node(4).State == directory.Active })
}

// The replacement answers for node 4, but cannot promise that the lost key has stopped.
func TestRecoverAfterALostMemberWasReplaced(t *testing.T) {
	testenv.LongTier(t)
	c := newCluster(t, 6, func(g *client.Genesis) { twoGroups(g); g.Settings["probe-interval"] = "1h" })
	current := c.follow("old")
	c.check(c.increment(c.client("old"), inSecond))
	c.stop("old/node-[45]")
	c.tagma("node replace 4 --force --out fresh")
	c.start("fresh")
	testcluster.Until(c, "the order to seat the new key", func() bool { return current().Group(1).Orders.Step.Pending() })
	c.exits(1, "not declared destroyed", "recover --yes")
	c.tagma(c.next("planned"))
	c.requireCounter(c.client("old"), inSecond, 1, 1)
}
