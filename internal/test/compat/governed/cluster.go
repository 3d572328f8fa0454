package governed

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
)

func identity(id int) directory.Identity {
	return directory.Identity{Node: w.Node(id), Organisation: fmt.Sprint("org-", id%4)}
}

// founding gives each group nodes of its own, and group 0 all keyspaces.
func founding(size, groups int) *directory.Founding {
	f := &directory.Founding{Threshold: 1, Renewal: true, Operators: []directory.Operator{{Key: w.Operator.Public(), Name: "founder"}},
		Policy: directory.Policy{Number: 1, Threshold: 1, Settings: directory.DefaultSettings(),
			Clients: []directory.Client{{Key: w.Caller.Public(), Name: "caller", Rights: directory.FounderRights}}}}
	f.Policy.SetOperators(f.Operators)
	for id := range groups {
		g := directory.FoundingGroup{ID: uint64(id)}
		for range size {
			g.Nodes, f.Nodes = append(g.Nodes, len(f.Nodes)), append(f.Nodes, identity(len(f.Nodes)))
		}
		f.Groups = append(f.Groups, g)
	}
	f.Groups[0].Ranges = directory.Everything()
	return f
}

// cluster is some groups, of which only a quorum runs. It is also group 0. The workload
// carries facts between them in place of the nodes, whose timing is not part of the protocol.
type cluster struct {
	*replicas
	groups  []*replicas
	signers []auth.Signer // of commands

	transactions uint64 // begun so far
}

// replicas is one group with its control plane.
type replicas struct {
	*w.Group
	keys     []auth.Signer               // of the members that run
	sessions map[auth.PublicKey]w.Client // in the cluster keyspace
	stable   []pbft.Event                // every stable checkpoint of every member that runs
}

func start(t *w.Transcript, size, groups int) *cluster {
	return startAt(t, t.Version().Configure, size, quorum.Size(size).Quorum(), groups)
}

func startAt(t *w.Transcript, configure func(*host.Options), size, running, groups int) *cluster {
	c := &cluster{signers: []auth.Signer{w.Operator}}
	for id := range groups {
		g := &replicas{sessions: map[auth.PublicKey]w.Client{}}
		g.Group = t.StartGroup(uint64(id), id*size, size, running, func(o *host.Options) {
			o.Founding, g.keys = founding(size, groups), append(g.keys, o.Signer)
			configure(o)
			notify := o.Event
			o.Event = func(e pbft.Event) {
				if notify(e); e.Kind == pbft.EventStable {
					g.stable = append(g.stable, e)
				}
			}
		})
		g.Label = fmt.Sprintf("group %d ", id)
		c.groups = append(c.groups, g)
	}
	c.replicas = c.groups[0]
	return c
}

func (g *replicas) state() *group.State { return g.Host().Plane().State() }

func (c *cluster) directory() *directory.Snapshot { return c.state().Directory(c.Host().Plane().Env()) }

// as runs do in a key's session of the cluster keyspace.
func (g *replicas) as(key auth.Signer, do func()) {
	before, open := g.Client, false
	if g.Client, open = g.sessions[key.Public()]; !open {
		g.Use(key, string(pbft.ClusterKeyspace))
	}
	do()
	g.sessions[key.Public()], g.Client = g.Client, before
}

// wait advances the wall clock, and forgets the sessions that may have expired.
func (c *cluster) wait(millis int64) {
	for _, g := range c.groups {
		clear(g.sessions)
	}
	c.Wait(millis)
}

// control records the result of an operation of the cluster keyspace.
func (g *replicas) control(name string, by auth.Signer, op control.Op) {
	g.as(by, func() {
		g.Post(control.EncodeOp(g.Config.Group, op))
		p := g.Reply()
		var result control.Result
		if list, err := message.DecodeResults(p.Result, 1); err != nil || codec.Decode(list[0], &result) != nil {
			g.Note("%s: %v %x", name, p.Status, p.Digest[:8])
			return
		}
		g.Note("%s: %v %x directory %d %q", name, p.Status, p.Digest[:8], result.Version, result.Refusal)
	})
}

// raw records a request to the cluster keyspace whose operations need not be valid.
func (g *replicas) raw(name string, ops ...[]byte) {
	g.as(w.Caller, func() { g.sendAll(name, ops) })
}

// sendAll records as many requests as the operations need.
func (g *replicas) sendAll(name string, ops [][]byte) {
	for part := range slices.Chunk(ops, 1000) {
		g.Send(name, part...)
	}
}

func (c *cluster) propose(command directory.Command) directory.Proposal {
	return directory.Proposal{Cluster: c.Config.Cluster, Previous: c.directory().Head.LastCommand, Expires: c.Wall + 1000, Command: command}
}

func (c *cluster) submit(name string, p directory.Proposal, signers ...auth.Signer) {
	for _, s := range signers {
		p.Sign(s)
	}
	c.control(name, w.Caller, &control.Submit{Proposal: p})
}

// run submits each command with enough signatures.
func (c *cluster) run(name string, commands ...directory.Command) {
	for _, command := range commands {
		c.submit(name, c.propose(command), c.signers...)
	}
}

func (c *cluster) set(name, value string) {
	c.run("set "+name+" "+value, &directory.Configure{Name: name, Value: value})
}

// say orders one key's statement.
func (g *replicas) say(name string, by auth.Signer, epoch uint64, st control.Statement) {
	g.order(name, by, &control.Witness{Epoch: epoch, Statements: []control.Statement{st}})
}

// order records an operation that gets no reply.
func (g *replicas) order(name string, by auth.Signer, op control.Op) {
	g.as(by, func() {
		before := g.Host().Report().Executed
		g.Post(control.EncodeOp(g.Config.Group, op))
		g.Until("slot for "+name, func() bool { return g.Host().Report().Executed > before })
		g.Note("%s", name)
	})
}

// witness has f+1 members make a statement, or a quorum if it is an opinion.
func (g *replicas) witness(name string, topic control.Topic, id, number uint64, value []byte) {
	authors := g.keys[:g.Config.Size().Weak()]
	if topic == control.TopicHealth || topic == control.TopicReady {
		authors = g.keys
	}
	epoch := g.Config.Epoch
	for _, key := range authors {
		g.say(name, key, epoch, control.NewStatement(topic, id, number, value))
	}
}

func (c *cluster) plan(name string, actions ...directory.Action) {
	plan := directory.Plan(actions)
	c.witness(name, control.TopicPlan, 0, c.directory().Head.Plans+1, codec.Encode(&plan))
}

func (c *cluster) opinion(name string, node int, h directory.Health) {
	c.witness(name, control.TopicHealth, uint64(node), c.directory().Node(node).Verdicts+1, []byte{byte(h)})
}

// report states a status for a group, which need not run.
func (c *cluster) report(id uint64, s directory.Status) {
	c.witness(fmt.Sprintf("status %d of group %d, %v", s.Number, id, s.Phase), control.TopicStatus, id, s.Number, codec.Encode(&s))
}

// relay carries policy, orders and statuses between the groups until none is new.
func (c *cluster) relay() {
	for _, g := range c.groups[1:] {
		for steps := 0; c.relayOne(g); steps++ {
			if steps > 20 {
				c.T.Fatal("the statements have no effect")
			}
		}
	}
}

func (c *cluster) relayOne(g *replicas) bool {
	d, s := c.directory(), g.state()
	switch row := d.Group(g.Config.Group); {
	case d.Policy.Number > s.Policy.Number:
		g.witness("policy", control.TopicPolicy, 0, d.Policy.Number, codec.Encode(d.Policy))
	case row.Orders.Number > s.Orders.Number:
		g.witness("orders", control.TopicOrders, 0, row.Orders.Number, codec.Encode(&row.Orders))
	case s.Status.Number > row.Status.Number:
		c.report(row.ID, s.Status)
	default:
		return false
	}
	return true
}
