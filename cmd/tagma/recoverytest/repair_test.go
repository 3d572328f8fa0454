//go:build unix

package recoverytest

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// next returns the command line that `tagma recover` names.
func (c *cluster) next(state string) string {
	c.Helper()
	var report struct{ State, Next string }
	c.check(json.Unmarshal([]byte(c.cli.Output("recover", "-w", "json")), &report))
	if report.State != state {
		c.Fatalf("the state is %q, want %q", report.State, state)
	}
	return strings.TrimPrefix(report.Next, "tagma ")
}

// TestRecoverWithOneProposal loses two members of a group while a move to it is listed. The
// command and a survivor are interrupted.
func TestRecoverWithOneProposal(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 6, func(g *client.Genesis) {
		twoGroups(g)
		g.Operators, g.Threshold, g.Settings["probe-interval"] = make([]string, 2), 2, "1h"
	})
	x, current := c.client("old"), c.follow("old")
	submit := func(file string) string {
		c.tagma("proposal sign " + file + " --dir old/operator")
		c.tagma("proposal sign " + file + " --dir old/operator-1")
		return "proposal submit " + file
	}
	for _, name := range []string{inFirst, inSecond, alsoInSecond} {
		c.check(c.increment(x, name))
	}
	c.tagma("table create orders")
	orders, err := x.Table(t.Context(), "orders")
	for key := byte(1); key <= 32 && err == nil; key++ { // so that both groups have some
		_, _, err = orders.Put(t.Context(), kv.Put{Key: []byte{key}})
	}
	c.check(err)
	c.next("healthy")
	c.stop("old/node-[45]")
	c.tagma("keyspace move " + inFirst + " 1 --propose move.txt")
	c.tagma(submit("move.txt"))

	if plan := c.exits(0, "nothing was changed", "recover"); !strings.Contains(plan, `keyspaces "a",`) || !strings.Contains(plan, `tables "default/orders"`) || !strings.Contains(plan, "can lose  nothing") {
		t.Errorf("the plan is:\n%s", plan)
	}
	c.exits(1, "not declared destroyed", "recover --propose recover.txt")
	c.exits(2, "node 3 answers", "recover --destroyed 3,4,5 --yes")
	c.exits(1, "signatures of 2 operators", "recover --destroyed 4,5 --yes")
	c.tagma(c.next("planned"))
	line := submit("recover.txt") + " --wait"
	c.start("old/node-4")
	c.exits(1, "node 4 is declared destroyed, but it answers", line)
	if c.stop("old/node-4"); current().Group(1).Condemned() {
		t.Fatal("a group was condemned before the proposal was submitted")
	}
	c.kill("old/node-*/recovery/1", line)
	c.stop("old/node-2")
	c.start("old/node-2")
	c.tagma("recover --yes")
	for _, name := range []string{inFirst, inSecond, alsoInSecond} {
		c.requireCounter(x, name, 1, 1)
	}
	if next := c.write(x, inSecond); next != 3 {
		t.Errorf("a recovery without loss continues with revision %d", next)
	}
	testcluster.Until(c, "the old data and the working copies to go", func() bool {
		return len(c.glob("old/node-[0-3]/recovery/*"))+len(c.glob("old/node-[0-3]/groups/1")) == 0
	})
}

func TestRecoverAsksBeforeItLosesWrites(t *testing.T) {
	c := newCluster(t, 7, func(g *client.Genesis) {
		twoGroups(g)
		g.Groups[1].Nodes = []int{3, 4, 5, 6}
	})
	c.stop("old/node-6") // so that the survivor takes part in the write
	c.logIn(c.client("old"))
	before := c.write(c.client("old"), inSecond)
	c.stop("old/node-[45]")
	c.exits(1, "may lose acknowledged writes", "recover --destroyed 4,5,6 --yes")
	c.exits(0, "LOST", c.next("planned"))
	x := c.client("old")
	c.requireCounter(x, inSecond, 1, 1)
	c.requireGap(x, inSecond, before+1)
	c.requireLogin(x, kv.CodeNotLoggedIn)
}

// TestRecoverQuorumDuringAMove loses two members of both groups while group 0 sends a keyspace.
func TestRecoverQuorumDuringAMove(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 6, func(g *client.Genesis) {
		twoGroups(g)
		g.Settings["probe-interval"] = "1h"
	})
	x, current := c.client("old"), c.follow("old")
	for _, name := range []string{inFirst, inSecond} {
		c.check(c.increment(x, name))
	}
	c.stop("old/node-[45]")
	c.tagma("keyspace move " + inFirst + " 1")
	c.check(c.increment(x, inFirst))
	if phase := current().Group(0).Status.Phase; phase != directory.Sending {
		t.Fatalf("group 0 is %s", phase)
	}
	c.stop("old/node-*")
	c.exits(1, "run `tagma recover` for the other groups", "recover quorum --from old/node-0 --from old/node-1 --from old/node-2")
	c.exits(1, "--accept-empty and restore them", "recover quorum --from old/node-0 --from old/node-1")
	c.exits(1, "while no data moves", "recover quorum --from old/node-0 --from old/node-1 --rehearsal")
	c.exits(0, "revisions continue after", "recover quorum --from old/node-0 --from old/node-1 --rehearsal --accept-empty --dir trial --yes")
	c.exits(0, "groups [1]", "recover quorum --from old/node-1 --from old/node-2")
	c.exits(0, "revisions continue after", "recover quorum --from old/node-0 --from old/node-1 --accept-empty --spare-keys --dir half --yes")
	c.check(errors.Join(os.RemoveAll(c.path("old/node-2")), os.RemoveAll(c.path("old/node-3"))))
	c.exits(1, "recover quorum --from old/node-0", "recover --yes --timeout 1s")
	c.exits(0, "every acknowledged write is in it", c.next("root_lost")+" --spare-keys")
	c.start("old-recovered/node-*")
	x = c.client("old-recovered")
	c.requireCounter(x, inFirst, 2, 2)
	c.requireCounter(x, inSecond, 1, 1)
	c.tagma("keyspace move " + inFirst + " 1 --wait --dir old-recovered")
	c.requireCounter(x, inFirst, 2, 2)
}
