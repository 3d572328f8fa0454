package multihost

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	missesDown      = 3
	probesPerSecond = 100 // of nodes that answer
	probeBudget     = 4   // times as many in all, so that the loss of a zone causes no storm
	sweepsPerProbe  = 4
)

// prober is what one member of group 0 has seen of all nodes.
type prober struct {
	*env

	nodes   []probed // by ID
	sweepAt message.Ticks
	resume  int   // where the last sweep ran out of budget
	suspect []int // the nodes that were silent or recorded as down at the last sweep
}

type probed struct {
	last       message.Ticks // when it was probed
	unanswered int           // probes since it was heard, including the one under way
	heard      bool          // ever, by this process
}

// heard notes a sign of life and reports whether it contradicts the directory.
func (p *prober) heard(node *directory.Node) bool {
	if node.ID < len(p.nodes) {
		p.nodes[node.ID].unanswered, p.nodes[node.ID].heard = 0, true
	}
	return node.DownSince != 0
}

// onHello counts a Hello as a sign of life, unless it comes from a node's earlier key.
// A node's own probe is none either, because a node that hears nothing sends those too.
func (p *prober) onHello(from auth.PublicKey, m *control.Hello) {
	if node := p.dir.NodeOf(from); !m.Probe && node != nil && node.Key == from && p.heard(node) {
		p.clock.soon()
	}
}

// opinions probes the nodes that are due, and returns where this member disagrees with
// the directory. One group without a spare node could repair nothing, and stays silent.
func (p *prober) opinions() (all []control.Statement) {
	d := p.dir
	if !slices.ContainsFunc(d.Nodes, func(x *directory.Node) bool {
		return x.State != directory.Removed && (x.DownSince != 0 || len(x.Groups) > 1 || !slices.Contains(d.Groups[0].Seats.Nodes, x.ID))
	}) {
		*p = prober{env: p.env}
		return nil
	}
	if p.clock.reached(p.sweepAt) {
		p.sweep()
	}
	for _, id := range p.suspect {
		node, x, opinion := d.Nodes[id], p.nodes[id], directory.Up
		switch {
		case x.unanswered > missesDown && node.DownSince == 0:
			opinion = directory.Down
		case x.unanswered > missesDown:
			opinion = directory.Evict
		case x.unanswered > 0 || !x.heard:
			continue
		}
		if d.Accepts(node, opinion, p.clock.wall) {
			all = append(all, control.NewStatement(control.TopicHealth, uint64(id), node.Verdicts+1, []byte{byte(opinion)}))
		}
	}
	return all
}

// sweep sends the probes that are due. A silent node is probed at the set interval
// however large the cluster is, so that opinions on it stay fresh.
func (p *prober) sweep() {
	nodes := p.dir.Nodes
	fast := message.Ticks(p.dir.Policy.Settings.ProbeInterval / tickMillis)
	slow, pause := max(fast, message.Ticks(len(nodes))*second/probesPerSecond), min(fast/sweepsPerProbe, 5*second)
	budget, start := probeBudget*probesPerSecond*pause/second, p.resume
	p.nodes, p.suspect, p.sweepAt = append(p.nodes, make([]probed, len(nodes)-len(p.nodes))...), nil, p.clock.now+pause
	p.clock.reached(p.sweepAt)
	for i := range nodes {
		id := (start + i) % len(nodes)
		node, x, interval := nodes[id], &p.nodes[id], slow
		if node.State == directory.Removed {
			continue
		}
		if x.unanswered > 0 || node.DownSince != 0 {
			p.suspect, interval = append(p.suspect, id), fast
		}
		if node.Key == p.key {
			p.heard(node)
		} else if budget > 0 && p.clock.now >= x.last+interval {
			budget, p.resume, x.last, x.unanswered = budget-1, id+1, p.clock.now, x.unanswered+1
			p.out.send(node.Node, control.Packet{Body: &control.Hello{Version: p.dir.Version, Probe: true}})
		}
	}
}
