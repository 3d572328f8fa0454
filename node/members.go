package node

import (
	"sync/atomic"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/transport"
	"github.com/tagma-db/tagma/wire"
)

// members is the group in one epoch and the links to it. A later epoch is
// another value: only up changes.
type members struct {
	cfg   *pbft.Config
	conf  *placement.Configuration
	links []*transport.Link     // by replica; nil for self
	up    []atomic.Bool         // by replica: its link came up
	index map[transport.Key]int // replica by key
	self  int                   // −1: no member
	heard []*transport.Link     // by replica: what brought its last message; whoever has the turn
}

// hear notes on which link a replica speaks, and reports whether it will be answered on
// another than before: then what was said on that may be lost.
func (m *members) hear(id int, l *transport.Link) (moved bool) {
	moved = m.heard[id] != l && id < m.self
	m.heard[id] = l
	return moved
}

// to is the link on which a replica is spoken to. Two members speak over one connection,
// that of the one with the lower number, so that what one says acknowledges what the other
// said: a third fewer packets. While there is none the other's own does as well.
func (m *members) to(id int) *transport.Link {
	if l := m.heard[id]; id < m.self && l != nil && l.Connected() {
		return l
	}
	return m.links[id]
}

// enter follows the host into an epoch: links to members that stay are kept,
// those to others are closed and made. The caller has the turn.
func (n *Node) enter(cfg *pbft.Config, conf *placement.Configuration) {
	old := n.members.Load()
	m := &members{cfg: cfg, conf: conf, links: make([]*transport.Link, len(conf.Nodes)), up: make([]atomic.Bool, len(conf.Nodes)),
		index: map[transport.Key]int{}, self: -1, heard: make([]*transport.Link, len(conf.Nodes))}
	self := auth.NewSigner(n.folder.key).Public()
	for id, node := range conf.Nodes {
		m.index[transport.Key(node.Key)] = id
		if old != nil && old.links[id] != nil {
			if was := old.conf.Nodes[id]; was.Key == node.Key && was.Address == node.Address {
				m.links[id], m.heard[id] = old.links[id], old.heard[id]
				continue
			}
			go old.links[id].Close() // which waits for its goroutines, and they may wait for the turn
		}
		if node.Key == self {
			m.self = id
			continue
		}
		m.links[id] = n.dial(id, node)
	}
	n.mu.Lock()
	n.admit(conf.Keys())
	n.mu.Unlock()
	n.members.Store(m)
	n.verifier.SetKeys(n.knownKeys())
	n.front.next = n
	if n.o.Behave != nil {
		if id, ok := m.index[transport.Key(self)]; ok {
			next, err := n.o.Behave(cfg, id, auth.NewSigner(n.folder.key), n, n.after)
			if err != nil {
				panic("node: a behaviour that was accepted before: " + err.Error())
			}
			n.front.next = next
		}
	}
	if old != nil {
		n.o.Log.Info("a new epoch", "epoch", cfg.Epoch, "after slot", uint64(cfg.Base.Seq))
		n.keepEpochs()
	}
}

// dial makes the link to a member. It logs each outage, and its end, once.
func (n *Node) dial(id int, member placement.Node) *transport.Link {
	address := n.address(id, member.Address)
	log, connected := n.o.Log.With("peer", id, "address", address), false
	return transport.Dial(transport.DialOptions{
		Address: address, Want: transport.Key(member.Key), Identity: n.identity, Inbox: n.inbox,
		Up: func(*transport.Link) {
			if !connected {
				connected = true
				log.Info("peer connected")
			}
			n.linkUp(member.Key)
		},
		Down: func(*transport.Link) {
			connected = false
			select {
			case <-n.closing:
			default:
				log.Warn("peer connection lost")
			}
		},
		Event: func(e transport.Event) {
			if n.linkEvent(e); !connected && e.Kind != transport.DroppedFrames {
				log.Warn("cannot connect to peer", "kind", e.Kind.String(), "error", e.Reason)
			}
		},
	})
}

// keepEpochs notes who the members are beside log and rows: a node that loses one after
// the other must still know whom to ask. One that was replaced has its log say so. The
// caller has the turn.
func (n *Node) keepEpochs() {
	if !n.folder.extend(n.cfg, n.rows, n.members.Load().cfg.Epoch) || !n.isMember(transport.Key(auth.NewSigner(n.folder.key).Public())) {
		return
	}
	if err := client.WriteEpochs(n.o.Dir, n.folder.epochs); err != nil {
		n.o.Log.Warn("cannot write down the new members", "error", err)
	}
}

// isMember reports whether a key is that of a member now.
func (n *Node) isMember(key transport.Key) bool {
	m := n.members.Load()
	if m == nil {
		return false
	}
	_, member := m.index[key]
	return member
}

func (n *Node) linkUp(key auth.PublicKey) {
	if m := n.members.Load(); m != nil {
		if id, ok := m.index[transport.Key(key)]; ok {
			m.up[id].Store(true)
		}
	}
	n.wake()
}

// front stands between the host and its links: in a demo cluster what makes the
// replica misbehave is in it, anew in each epoch.
type front struct{ next host.Outbox }

// ToReplica implements host.Outbox.
func (f *front) ToReplica(id int, x *wire.Frame) { f.next.ToReplica(id, x) }

// ToClient implements host.Outbox.
func (f *front) ToClient(key auth.PublicKey, x *wire.Frame) { f.next.ToClient(key, x) }
