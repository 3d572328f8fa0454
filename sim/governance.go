package sim

import (
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

// governance is the genesis of a run, and every change to its
// directory that was authorized since.
type governance struct {
	w        *World
	founding *directory.Founding
	first    *directory.Epoch

	commands []wire.Digest    // zero, then the operator's proposals in order
	keys     []auth.PublicKey // that the operator has given to nodes
	plans    uint64           // that planners have asked for
}

// newGovernance founds a cluster of one group with w's members and clients.
func newGovernance(w *World) *governance {
	f := &directory.Founding{Operators: []directory.Operator{{Key: w.operator.Public()}}, Threshold: 1, Renewal: true,
		Policy: directory.FirstPolicy(w.result.Protocol),
		Groups: []directory.FoundingGroup{{Ranges: directory.Ranges{{Hi: directory.Space}}}}}
	f.Policy.Settings.ViewTimeout = int64(w.plan.params.ViewTimeout) * tick / millisecond
	for id, key := range w.cfg.Members {
		f.Nodes, f.Groups[0].Nodes = append(f.Nodes, identity(id, key)), append(f.Groups[0].Nodes, id)
	}
	for _, c := range w.clients {
		f.Policy.Put(directory.Client{Key: c.key(), Rights: directory.AdminAt(f.Policy.Protocol)})
	}
	if w.hostile != nil {
		w.hostile.register(&f.Policy)
	}
	if err := f.Check(); err != nil {
		panic("sim: " + err.Error())
	}
	return &governance{w: w, founding: f, first: &directory.Epoch{Config: w.cfg, Members: f.FirstEpoch().Members},
		commands: []wire.Digest{{}}, keys: slices.Clone(w.cfg.Members)}
}

func identity(id int, key auth.PublicKey) directory.Identity {
	return directory.Identity{Node: placement.Node{Key: key, Address: "node" + strconv.Itoa(id) + ":1"}}
}

// plan is the planner of every node.
func (g *governance) plan(s *directory.Snapshot, now int64) (p directory.Plan, settled bool) {
	if p = planner.Next(s, now); len(p) > 0 {
		g.plans = max(g.plans, s.Head.Plans+1)
	}
	return p, len(p) == 0 && planner.Settled(s)
}

// lastPlan bounds Head.Plans after so many commands, each of which may skip a number.
func (g *governance) lastPlan(commands int) uint64 {
	return g.plans + uint64(commands)
}

// propose returns an unsigned proposal that follows the operator's last one.
func (g *governance) propose(c directory.Command) directory.Proposal {
	return directory.Proposal{Cluster: g.w.cfg.Cluster, Previous: g.commands[len(g.commands)-1],
		Expires: epochMillis + (g.w.now+endless)/millisecond, Command: c}
}

// replace returns the operation with which the operator gives a node's seat to a key.
func (g *governance) replace(id int, key auth.PublicKey) []byte {
	p := g.propose(&directory.ReplaceNode{ID: id, With: identity(id, key)})
	p.Sign(g.w.operator)
	g.commands, g.keys = append(g.commands, p.Digest()), append(g.keys, key)
	return control.EncodeOp(0, &control.Submit{Proposal: p})
}

// check fails the run if a correct node holds a directory with a change that neither the
// operator nor the planner asked for. Nodes of a single group never probe each other.
func (g *governance) check(n *node, d *directory.Copy) {
	switch {
	case !slices.Contains(g.commands, d.Head.LastCommand), d.Policy.Number != g.founding.Policy.Number:
		g.w.violate(n, "access", "the directory accepted a command that the operator did not sign")
	case d.Head.Plans > g.lastPlan(slices.Index(g.commands, d.Head.LastCommand))+d.Removals.Convictions+d.Removals.Started: // those skip a number too
		g.w.violate(n, "access", "the directory accepted a plan that no member computed")
	case slices.ContainsFunc(d.Convictions(), func(c *directory.Conviction) bool { return g.w.nodes[c.Node].correct() }):
		g.w.violate(n, "I6", "the directory has convicted a correct node")
	case slices.ContainsFunc(d.Nodes, func(x *directory.Node) bool { return x.Verdicts > 0 }):
		g.w.violate(n, "access", "the directory accepted an opinion that no member holds")
	case slices.ContainsFunc(d.Nodes, func(x *directory.Node) bool { return !slices.Contains(g.keys, x.Key) }):
		g.w.violate(n, "access", "a node has a key that the operator did not give it")
	}
}
