package cluster

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// order runs an operation of group 0's cluster keyspace.
func (w *world) order(raw []byte) []byte {
	o := w.admin.submit(raw, directory.Write)
	w.await("an operator's request", w.admin.idle)
	return o.result
}

// propose returns a proposal with as many signatures as it needs.
func (w *world) propose(c directory.Command) *directory.Proposal {
	head := w.truth.dir.Head
	p := &directory.Proposal{Cluster: w.cluster(), Previous: head.LastCommand, Expires: startWall + w.now + 3600*second, Command: c}
	for _, s := range w.operators[:head.Threshold] {
		p.Sign(s)
	}
	return p
}

func (w *world) submit(p *directory.Proposal) (refusal string) {
	w.logf("proposal: %.100s", p.Command)
	w.truth.verdicts.signed(p.Command)
	var r control.Result
	w.check(codec.Decode(w.order(control.EncodeOp(0, &control.Submit{Proposal: *p, Quiet: !w.oldTools})), &r))
	return r.Refusal
}

func (w *world) command(c directory.Command) {
	p := w.propose(c)
	refusal := w.submit(p)
	overtaken := len(w.improvisers) > 0 && w.truth.dir.Head.LastCommand == p.Digest() && refusal == directory.ErrSubmitted.Error() // by a liar's copy
	w.require(refusal == "" || overtaken, "governance: a valid command was refused: %s", refusal)
}

func (w *world) configure(name, value string) {
	w.command(&directory.Configure{Name: name, Value: value})
}

// act has group 0 apply an action as if the planner had chosen it. A change of the policy
// wakes the planner, and races with the action.
func (w *world) act(a directory.Action) {
	// A conviction and the start of a removal each skip a number.
	count := func(s *directory.Snapshot) uint64 { return s.Head.Plans - s.Removals.Convictions - s.Removals.Started }
	plans := count(w.truth.dir)
	w.intent = func(s *directory.Snapshot) directory.Plan {
		if count(s) == plans {
			return directory.Plan{a}
		}
		return nil
	}
	w.configure("max-txn-ops", "100")
	w.await("a plan", func() bool { return count(w.truth.dir) > plans })
}

func (w *world) settle() { w.await("all changes to finish", func() bool { return w.truth.settled }) }

func (w *world) awaitStep(step string) {
	count := w.Coverage[step]
	w.await(step, func() bool { return w.Coverage[step] > count })
}

func (w *world) move(k *keyspace, target uint64) {
	w.command(&directory.MoveKeyspace{Keyspace: k.name, Target: target})
}

// newest returns the newest directory of any running node.
func (w *world) newest() *directory.Copy {
	w.await("a running node", func() bool { return len(w.running()) > 0 })
	return slices.MaxFunc(w.running(), func(a, b *node) int { return cmp.Compare(a.version, b.version) }).core.Directory()
}

func (w *world) addNodes(count int) {
	c := &directory.AddNodes{Eligible: true}
	for range count {
		saved := w.newest().Export()
		n := w.newNode(len(w.nodes), w.newKey())
		n.saved, c.Nodes = saved, append(c.Nodes, n.identity())
		w.after(w.between(0, 200), n.start)
	}
	w.command(c)
}

// hold crashes nodes and keeps them down until release.
func (w *world) hold(ids ...int) {
	for _, id := range ids {
		w.nodes[id].held = true
		w.nodes[id].crash()
	}
}

func (w *world) release() {
	for _, n := range w.nodes {
		n.held = false
		n.start()
	}
}

func (w *world) destroy(id int) {
	w.nodes[id].gone = true
	w.nodes[id].crash()
}

// wipe replaces a node by one with an empty disk.
func (w *world) wipe(id int) {
	saved := w.newest().Export()
	w.destroy(id)
	n := w.newNode(id, w.newKey())
	n.saved = saved
	n.start()
	w.command(&directory.ReplaceNode{ID: id, With: n.identity()})
	w.Coverage["nodes wiped"]++
}

// rotate has nodes rotate their own keys, and waits until the old ones have stopped.
func (w *world) rotate(ids ...int) {
	var old []*node
	for _, id := range ids {
		n := w.nodes[id]
		n.nextKey, old = w.newKey(), append(old, n)
		n.askForRotation()
	}
	w.await("a key rotation", func() bool { return !slices.ContainsFunc(old, func(n *node) bool { return !n.gone }) })
}

func (n *node) askForRotation() {
	if !n.gone && n.w.truth.dir.Nodes[n.id].Key == n.key {
		n.post(func() { n.core.Renew(n.nextKey) })
		n.w.after(second, n.askForRotation)
	}
}

// replaceDirectly replaces a founder in the first epoch, with a change in protocol 1's form.
func (w *world) replaceDirectly(id int) {
	key := w.newKey()
	w.truth.verdicts.released[id] = true
	w.check(placement.ParseResult(w.order(placement.Sign(w.cluster(), w.first.Members.Replace(id, identity(id, key.Key).Node), w.operators[0], nil))))
	var chain []*message.Closing
	w.await("the next epoch", func() bool {
		return slices.ContainsFunc(w.running(), func(n *node) bool {
			if r := n.core.Replica(0); r != nil && n.id != id && n.liar == nil {
				chain = r.Host.Closings()
			}
			return len(chain) > 0
		})
	})
	w.destroy(id)
	n := w.newNode(id, key)
	n.joined = w.first.Follow(directory.Closings{List: chain}, idealsig.Verifier{})
	n.start()
}
