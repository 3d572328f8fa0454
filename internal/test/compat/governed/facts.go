package governed

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
)

// facts makes statements that must not take effect, before those that do.
func facts(t *w.Transcript) {
	c := start(t, 4, 2)
	c.set("max-txn-ops", "7")
	g, policy := c.groups[1], c.directory().Policy
	st := control.NewStatement(control.TopicPolicy, 0, policy.Number, codec.Encode(policy))
	digest, other := st, control.NewStatement(control.TopicPolicy, 0, policy.Number, []byte("other"))
	digest.Value = nil
	g.say("by a client", w.Caller, 0, st)
	g.say("in another epoch", g.keys[0], 1, st)
	g.say("one member", g.keys[0], 0, st)
	g.say("the same member", g.keys[0], 0, st)
	g.say("another value", g.keys[1], 0, other)
	g.say("agreed without the value", g.keys[2], 0, digest)
	g.say("with the value", g.keys[0], 0, st)
	g.say("too late", g.keys[1], 0, st)
	for topic := range control.TopicPlan + 1 {
		for _, g := range c.groups {
			g.say("not expected", g.keys[0], 0, control.NewStatement(topic, 9, 1, nil))
		}
	}
	c.relay()
	c.report(1, directory.Status{Number: 1})

	c.run("add", &directory.AddNodes{Nodes: []directory.Identity{identity(8)}, Eligible: true})
	c.plan("change a seat", &directory.SetMembers{Group: 1, Nodes: []int{4, 5, 6, 8}})
	c.relay()
	ready := control.NewStatement(control.TopicReady, 0, 1, nil)
	g.witness("ready without the learner", control.TopicReady, 0, 1, nil)
	c.wait(10_001)
	g.say("the learner, after the others' statements expired", w.Signer(8), 0, ready)
	g.say("ready", g.keys[0], 0, ready)
	g.say("ready", g.keys[1], 0, ready)
	c.relay()
	c.plan("change it back", &directory.SetMembers{Group: 1, Nodes: []int{4, 5, 6, 7}})
	c.relay()
	c.wait(3_000_000)
	g.control("the learner is silent", w.Caller, &control.Version{})
	c.plan("drop the step", &directory.SetMembers{Group: 1, Nodes: []int{4, 5, 6, 8}})
	c.relay()
}

func health(t *w.Transcript) {
	c := start(t, 4, 2)
	c.set("evict-after", "100s")
	down := control.NewStatement(control.TopicHealth, 7, 1, []byte{byte(directory.Down)})
	c.say("down", c.keys[0], 0, down)
	c.say("down", c.keys[1], 0, down)
	c.wait(60_001)
	c.say("down, after those expired", c.keys[2], 0, down)
	c.opinion("up already", 6, directory.Up)
	c.opinion("down", 7, directory.Down)
	c.opinion("down", 6, directory.Down)
	c.wait(99_999)
	c.opinion("evict too early", 7, directory.Evict)
	c.wait(1)
	c.opinion("evict", 7, directory.Evict)
	c.opinion("evict a second", 6, directory.Evict)
	c.opinion("back", 7, directory.Up)
	c.wait(600_000)
	c.opinion("down while the clocks are ahead", 3, directory.Down)
	c.opinion("back", 6, directory.Up)
	c.wait(-450_000)
	c.opinion("evict after they were corrected", 3, directory.Evict)
}

func plans(t *w.Transcript) {
	c := start(t, 1, 2)
	c.run("add", &directory.AddNodes{Nodes: []directory.Identity{identity(2), identity(3)}})
	create := func(ids ...int) *directory.CreateGroup { return &directory.CreateGroup{Nodes: ids} }
	half := directory.Ranges{{Lo: 0, Hi: directory.Space / 2}}
	c.plan("create", create(), create(9), create(2, 3), create(2), create(3))
	c.plan("members", &directory.SetMembers{Nodes: []int{2}}, &directory.SetMembers{Group: 9, Nodes: []int{2}}, &directory.SetMembers{Group: 3, Nodes: []int{2}})
	c.plan("move to a group that has not reported", &directory.StartMove{Target: 2, Ranges: half})
	c.report(2, directory.Status{Number: 1})
	c.report(3, directory.Status{Number: 2, Epoch: 1, Step: 1})
	c.report(3, directory.Status{Number: 3, Epoch: 2, Step: 2})
	c.plan("invalid moves", &directory.StartMove{Target: 2}, &directory.StartMove{Source: 1, Target: 2, Ranges: half}, &directory.CancelMove{Number: 1})
	c.plan("merge", &directory.MergeGroup{}, &directory.MergeGroup{Group: 9}, &directory.MergeGroup{Group: 3})
	to := func(group uint64) *directory.MoveKeyspace {
		return &directory.MoveKeyspace{Keyspace: []byte("default"), Target: group}
	}
	c.run("move", to(0), to(9), to(3))
	c.control("hold", w.Operator, &control.Backup{HoldMillis: 1000})
	c.run("move during a backup", to(2))
	c.wait(1000)
	c.plan("move", &directory.StartMove{Target: 2, Ranges: half})
	c.run("busy", to(1), &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte("default")})
	c.plan("retire", &directory.RetireGroup{}, &directory.RetireGroup{Group: 9}, &directory.RetireGroup{Group: 2}, &directory.RetireGroup{Group: 3})
	c.run("the only member", &directory.ReplaceNode{ID: 1, With: identity(20)})
}
