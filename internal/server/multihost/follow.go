package multihost

import (
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
)

const (
	maxHints    = 256
	maxExecuted = 64
	// Above smallCluster nodes, all polls but one in peerPolls go to a node's own peers.
	smallCluster = 64
	peerPolls    = 9
)

// follower keeps the node's copy of the directory current, and tells others of it.
type follower struct {
	ahead []hint // at most one for each key, by arrival, so that a liar only takes its turn

	downloads downloads

	poll   backoff
	polled int // how often, to ask each node in turn

	executed []executed // in group 0, oldest first

	told   uint64 // version
	tellAt pbft.Ticks
}

type hint struct {
	key     auth.PublicKey
	version uint64
}

// executed is a version that the local host has reached and that is not certified yet.
type executed struct {
	version uint64
	rows    []directory.Row // since the version before
}

func (n *Node) followDirectory() {
	f := &n.follower
	if r := n.Replica(0); r != nil {
		n.copyFromHost(r.Host.Plane())
	}
	f.ahead = slices.DeleteFunc(f.ahead, func(h hint) bool { return h.version <= n.dir.Version })
	switch free, longest := n.freeDownload(), n.pollInterval(); {
	case free == nil, n.startDownload(free):
	case longest == 0:
		f.poll = backoff{}
	case f.poll.due(&n.clock, longest):
		if to := n.nextSource(); to.Key != n.key {
			n.send(to, control.Packet{Body: &control.Hello{Version: n.dir.Version, Probe: true}})
		}
	}
	if self := n.dir.NodeOf(n.key); self != nil && f.told < n.dir.Version && n.clock.reached(f.tellAt) {
		f.told, f.tellAt = n.dir.Version, n.clock.now+min(second, 2+pbft.Ticks(len(n.dir.Nodes)/10))
		for _, id := range n.dir.Audience(self.ID) {
			n.send(n.dir.Nodes[id].Node, control.Packet{Body: &control.Hello{Version: n.dir.Version}})
		}
	}
}

// copyFromHost takes the directory from group 0's rows. Those may be ahead of the stable
// checkpoint, so each version waits here for its certificate.
func (n *Node) copyFromHost(p host.Plane) {
	f, s := &n.follower, p.State()
	f.executed = slices.DeleteFunc(f.executed, func(x executed) bool { return x.version <= n.dir.Version })
	have := n.dir.Version
	if len(f.executed) > 0 {
		have = f.executed[len(f.executed)-1].version
	}
	if s != nil && s.Summary.Directory.Version > have {
		if len(f.executed) == maxExecuted {
			f.executed, have = nil, n.dir.Version
		}
		f.executed = append(f.executed, executed{s.Summary.Directory.Version, directory.Changes(p.Env().Control, have)})
	}
	if len(f.executed) == 0 {
		return
	}
	x := p.Checkpoint(n.dir.Epoch.Config.Epoch)
	u := directory.Update{Closings: x.Closings, Certificate: x.Certificate}
	for _, e := range f.executed {
		if u.Rows = append(u.Rows, e.rows...); e.version == x.Certificate.Summary().Directory.Version && n.dir.Apply(&u) != nil {
			n.clock.reached(n.clock.now + second/10) // the chain of closings takes several steps
		}
	}
}

// pollInterval says how often to ask for news in case a hint was lost; 0 if none is expected.
func (n *Node) pollInterval() pbft.Ticks {
	self := n.dir.NodeOf(n.key)
	expected := self == nil || len(n.joiners) > 0 || self.State == directory.Leaving // nobody tells a removed node
	for r := range n.Replicas {
		g, s := n.dir.Group(r.Group), r.Host.Plane().State()
		expected = expected || g == nil || r.Host.Plane().Retired() || g.Busy() || g.Resizing() ||
			s != nil && (s.Status.Number > g.Status.Number || s.Summary.Directory.Version > n.dir.Version)
	}
	switch {
	case expected:
		return second
	case len(n.replicas) == 0, slices.ContainsFunc(n.replicas, (*Replica).fenced):
		return 10 * second
	}
	return 0
}

// nextSource alternates between the members of group 0 and all nodes. In a large cluster it
// mostly returns peers, so that a change of many groups does not send their nodes to group 0.
func (n *Node) nextSource() placement.Node {
	n.follower.polled++
	if self, turn := n.dir.NodeOf(n.key), n.follower.polled; len(n.dir.Nodes) > smallCluster && turn%peerPolls != 0 && self != nil && len(self.Groups) > 0 {
		peers := n.dir.Groups[self.Groups[turn%len(self.Groups)]].Seats.Members.Nodes
		return peers[turn/len(self.Groups)%len(peers)]
	}
	turn, members := n.follower.polled/2+int(binary.BigEndian.Uint16(n.key[:])), n.dir.Epoch.Members.Nodes
	if node := n.dir.Nodes[turn%len(n.dir.Nodes)]; n.follower.polled%2 == 0 && node.State != directory.Removed {
		return node.Node
	}
	return members[turn%len(members)]
}

func (n *Node) onHello(from auth.PublicKey, nonce uint64, m *control.Hello) {
	if m.Probe || m.Version < n.dir.Version {
		n.reply(from, control.Packet{Nonce: nonce, Body: &control.Hello{Version: n.dir.Version}})
	}
	if node := n.dir.NodeOf(from); node != nil && node.Key == from && n.prober.heard(node) {
		n.clock.soon()
	}
	n.noteVersion(from, m.Version)
	f := &n.follower
	if use := n.dir.Key(from); m.Version <= n.dir.Version || use.Role == directory.ClientKey || use.Role == directory.OperatorKey || n.removed(from) {
		return
	}
	if at := slices.IndexFunc(f.ahead, func(h hint) bool { return h.key == from }); at >= 0 {
		f.ahead[at].version = m.Version
	} else if len(f.ahead) < maxHints {
		f.ahead = append(f.ahead, hint{from, m.Version})
	}
	n.clock.soon()
}

func (n *Node) removed(key auth.PublicKey) bool {
	node := n.dir.NodeOf(key)
	return node != nil && node.State == directory.Removed
}

// Learn verifies and adopts a directory that the driver has fetched, inside a round.
func (n *Node) Learn(u *directory.Update) error {
	n.clock.soon()
	return n.dir.Apply(u)
}
