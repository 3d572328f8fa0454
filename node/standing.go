package node

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

// A node is often replaced because its key may be in other hands. Yet that key must still connect
// for some days, or a node that was down would never learn that it has to stop. So this file limits
// what such a key gets on its links; docs/reference/key-rights.md lists the rights of all keys.

// standing says whether a node has given up a key.
type standing uint8

const (
	inUse    standing = iota // also the keys of clients, operators and strangers
	outgoing                 // replaced, but it votes until its groups have changed their members
	retired
)

// standingOf needs p.mu.
func (p *peers) standingOf(key transport.Key) standing {
	a := &p.listed
	hasDirectory := a.dir != nil && a.dir.Version > 0
	if node := a.nodes.find(key); node != nil && hasDirectory {
		switch {
		case node.State == directory.Removed || node.Destroyed():
			return retired
		case node.Key == key:
			return inUse
		case a.seated(node, key):
			return outgoing
		}
		return retired
	}
	for _, keys := range p.known { // only the epochs of group 0 tell of the other keys
		if i := slices.Index(keys, key); i >= 0 && (hasDirectory || i < len(keys)-1) {
			return retired
		}
	}
	return inUse
}

func (p *peers) standing(key transport.Key) standing {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.standingOf(key)
}

// mayTunnel denies tunnels from the moment of a replacement, even to a key that is still a member.
func (p *peers) mayTunnel(key transport.Key) bool { return p.standing(key) == inUse }

// accepts reports whether a frame is handled that comes from a key outside this node's groups.
// A retired key gets the directory, and the closings of the epochs that it has missed.
func (n *Node) accepts(key transport.Key, f *wire.Frame) bool {
	kind := message.Kind(f.Kind)
	if kind == message.KindRequest { // the replicated policy refuses it, and says so
		return true
	}
	if n.peers.standing(key) != retired || kind == message.KindEpochs || control.SharesDirectory(f) {
		return true
	}
	r := n.replica(f.Group)
	return f.Kind != control.Kind && r != nil && r.cfg != nil && f.Epoch < r.cfg.Epoch // answered only with closings
}
