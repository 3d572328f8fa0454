package node

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/transport"
	"github.com/tagma-db/tagma/wire"
)

// formerKeys is how many keys of a member may connect, including the current one. A former
// key is told how the membership changed. Each key has its own connections and queues.
const formerKeys = 4

// peers is the network of the process: the server, one link to each other node, and the
// connections of clients. It decides who may connect and which link carries a frame.
// Whatever arrives goes to the inbox, from which the scheduler takes it.
type peers struct {
	identity  *transport.Identity
	addresses map[int]string         // by node: overrides of the registered address
	clients   map[transport.Key]bool // those of the genesis; never changes
	inbox     *transport.Inbox
	server    *transport.Server
	log       *slog.Logger
	monitor   *monitor
	wake      func() // called when a peer has reconnected

	members atomic.Pointer[map[transport.Key]*peer] // the current nodes; replaced as a whole

	mu       sync.Mutex
	accepted map[transport.Key][]*transport.Link // oldest first; the server bounds them
	known    map[int][]transport.Key             // by node: at most formerKeys, oldest first

	// The loop lock guards these.
	sends  transport.Batch
	askers askers
}

// peer is one node of the cluster. Two nodes dial each other, but both send on the
// connection that the lower-numbered one dialed, so that replies carry the TCP
// acknowledgements: a third fewer packets. While that is down they use the other.
type peer struct {
	id          int
	address     string          // as registered
	dialed      *transport.Link // nil for this node itself
	lower       bool            // its number is lower than this node's; the loop lock guards it
	heard       *transport.Link // carried its last message; likewise
	reconnected atomic.Bool     // frames to it may have been lost since the replica was last told
	retired     atomic.Bool     // dialed is closed on purpose
}

func newPeers(o Options, f *folder, m *monitor, wake func()) (*peers, error) {
	principals, err := f.genesis.Principals()
	if err != nil {
		return nil, err
	}
	p := &peers{addresses: o.Addresses, inbox: transport.NewInbox(0), log: o.Log, monitor: m, wake: wake,
		clients: map[transport.Key]bool{}, accepted: map[transport.Key][]*transport.Link{}, known: map[int][]transport.Key{}}
	for key := range principals {
		p.clients[transport.Key(key)] = true
	}
	p.identity, err = transport.NewIdentity(f.key)
	return p, err
}

// serve starts accepting connections.
func (p *peers) serve(o Options, f *folder) (err error) {
	p.inbox.Prefer(func(key transport.Key) bool { return p.current()[key] != nil })
	p.server, err = listen(o, f, transport.ServerOptions{Identity: p.identity, Inbox: p.inbox,
		Allow: p.allow, Opened: p.opened, Closed: p.closed, Event: p.event,
		Drained: func(l *transport.Link) { p.linkUp(p.current()[l.Key()]) },
	})
	return err
}

func (p *peers) current() map[transport.Key]*peer {
	if m := p.members.Load(); m != nil {
		return *m
	}
	return nil
}

// connect makes the nodes of conf the members and returns them in its order. It keeps the
// links to those that are unchanged. The caller holds the loop lock.
func (p *peers) connect(conf *placement.Configuration) (list []*peer) {
	old, members := p.current(), map[transport.Key]*peer{}
	self := slices.Index(conf.Keys(), auth.PublicKey(p.identity.Key()))
	for id, node := range conf.Nodes {
		key := transport.Key(node.Key)
		x := old[key]
		if x == nil || x.id != id || x.address != node.Address {
			x = &peer{id: id, address: node.Address}
			if id != self {
				p.dial(x, key)
			}
		}
		x.lower, members[key], list = id < self, x, append(list, x)
	}
	for key, x := range old {
		if members[key] != x {
			go x.close() // waits for the link's goroutines, and this may be one of them
		}
	}
	p.admit(conf.Keys())
	p.members.Store(&members)
	return list
}

// dial makes the link to a peer. It logs each outage, and its end, once.
func (p *peers) dial(x *peer, key transport.Key) {
	address := cmp.Or(p.addresses[x.id], x.address)
	log, connected := p.log.With("peer", x.id, "address", address), false
	x.dialed = transport.Dial(transport.DialOptions{
		Address: address, Want: key, Identity: p.identity, Inbox: p.inbox,
		Up: func(*transport.Link) {
			if !connected {
				connected = true
				log.Info("peer connected")
			}
			p.linkUp(x)
		},
		Down: func(*transport.Link) {
			if connected = false; !x.retired.Load() {
				log.Warn("peer connection lost")
			}
		},
		Event: func(e transport.Event) {
			if p.event(e); !connected && e.Kind != transport.DroppedFrames {
				log.Warn("cannot connect to peer", "kind", e.Kind.String(), "error", e.Reason)
			}
		},
	})
}

func (x *peer) close() {
	if x.retired.Store(true); x.dialed != nil {
		x.dialed.Close()
	}
}

func (x *peer) down() bool { return x.dialed != nil && !x.dialed.Connected() }

// toPeer sends a frame to another node.
func (p *peers) toPeer(x *peer, f *wire.Frame) {
	l := x.dialed
	if x.lower && x.heard != nil && x.heard.Connected() {
		l = x.heard
	}
	if l != nil {
		p.sends.Send(l, f.Raw())
		p.monitor.sent(f)
	}
}

// hear notes the link on which a peer sends. If frames to it now take another link,
// those on the previous one may be lost.
func (p *peers) hear(x *peer, l *transport.Link) {
	if x.lower && x.heard != l {
		p.linkUp(x)
	}
	x.heard = l
}

// linkUp has the loop resend what a peer may have missed. x is nil for a client.
func (p *peers) linkUp(x *peer) {
	if x != nil {
		x.reconnected.Store(true)
	}
	p.wake()
}

// toClient sends a frame on the connection that asked for it. If that is gone, it uses
// all of the client's connections, whose sessions pick out their own replies.
func (p *peers) toClient(key transport.Key, f *wire.Frame) {
	if l := p.askers.find(asker{key, pbft.ThreadOf(f)}); l != nil {
		p.sends.Send(l, f.Raw())
		return
	}
	p.mu.Lock()
	links := p.accepted[key]
	p.mu.Unlock()
	for _, l := range links {
		p.sends.Send(l, f.Raw())
	}
}

// admit lets the members of a newer epoch connect, and disconnects keys that are too old.
func (p *peers) admit(members []auth.PublicKey) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, key := range members {
		had := slices.DeleteFunc(p.known[id], func(k transport.Key) bool { return k == transport.Key(key) })
		for ; len(had) >= formerKeys; had = had[1:] {
			for _, l := range p.accepted[had[0]] {
				go l.Close() // its callbacks take mu
			}
		}
		p.known[id] = append(had, transport.Key(key))
	}
}

// allow accepts clients, members and recent members.
func (p *peers) allow(key transport.Key) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, keys := range p.known {
		if slices.Contains(keys, key) {
			return true
		}
	}
	return p.clients[key]
}

func (p *peers) opened(l *transport.Link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.accepted[l.Key()] = append(p.accepted[l.Key()], l)
}

func (p *peers) closed(l *transport.Link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// toClient may be reading the old slice.
	rest := slices.DeleteFunc(slices.Clone(p.accepted[l.Key()]), func(x *transport.Link) bool { return x == l })
	if p.accepted[l.Key()] = rest; len(rest) == 0 {
		delete(p.accepted, l.Key())
	}
}

func (p *peers) event(e transport.Event) {
	p.monitor.links.WithLabelValues(e.Kind.String()).Inc()
	p.log.Debug("link", "kind", e.Kind.String(), "address", e.Addr, "reason", e.Reason, "count", e.Count)
}

func (p *peers) close() (err error) {
	for _, x := range p.current() {
		x.close()
	}
	if p.server != nil {
		err = p.server.Close()
	}
	p.inbox.Close()
	return err
}
