package governed

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/twophase"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

// twoGroups starts a cluster of version 3 whose transcript is not compared.
func twoGroups(t *testing.T) (c *cluster, source, target *replicas) {
	version, _ := Version3()
	c = startAt(&w.Transcript{T: t, Wall: 1_800_000_000_000}, version.Configure, 1, 1, 2)
	return c, c.groups[0], c.groups[1]
}

func TestADeadlineStaysPassedAtATargetWhoseClocksAreBehind(t *testing.T) {
	c, source, target := twoGroups(t)
	x := c.begin(setIfAbsent("k"), "home", "default")
	c.Wall = x.Deadline + 600_000 // too far ahead for the target to wait
	c.in("default", "a slot after the deadline", all)
	if n, ok := c.Host().Plane().Ledger("default").Answer(twophase.Notice{Link: twophase.Link{ID: x.ID()}, Kind: twophase.Ask}); !ok || n.Kind != twophase.Finished {
		t.Fatalf("the source answers %+v, %t", n, ok)
	}
	c.Wall = x.Deadline
	c.startMove(1)
	c.finishMove(source, target)
	if r := target.in("default", "prepare", x.prepare()); r.Code != kv.CodeDeadline {
		t.Errorf("I20: the target, which is %v, answers the part with %+v", target.state().Status.Phase, r)
	}
}

func TestASealedKeyspaceTakesNoNotice(t *testing.T) {
	c, source, target := twoGroups(t)
	x := c.begin(setIfAbsent("k"), "default", "home")
	c.in("default", "prepare", x.prepare())
	c.startMove(1)
	c.copyWhile(source, directory.Sending, source, target)
	for _, g := range c.groups {
		if g.notify("vote", g.keys[0], x, 1, 0, twophase.VoteThen); g.Host().Plane().Transactions().Commits > 0 {
			t.Errorf("I20: a group that is %v has committed", g.state().Status.Phase)
		}
	}
	c.finishMove(source, target)
	if target.notify("vote", target.keys[0], x, 1, 0, twophase.VoteThen); target.Host().Plane().Transactions().Commits != 1 {
		t.Error("I22: the target does not commit after the move")
	}
}
