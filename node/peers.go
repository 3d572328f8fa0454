package node

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/internal/transport"
)

// formerKeys is how many keys of a member may connect, including the current one. A former
// key is told how the membership changed. Each key has its own connections and queues.
const formerKeys = 4

// retiredKeyGrace is how long a node's retired keys may still connect, to learn of that. A key from
// before the cluster had a directory has no date, and may connect while it is among the formerKeys of its seat in group 0.
const retiredKeyGrace = 7 * 24 * time.Hour

// linkIdle is the time without use after which a link to a node of other groups is closed.
const linkIdle = 30 * time.Second

// peers is the network of the process: the server, the links to other nodes, and the
// connections of clients. It decides who may connect and which link carries a frame.
// Whatever arrives goes to the inbox, from which the scheduler takes it.
type peers struct {
	identity  *transport.Identity
	cluster   wire.Digest
	addresses map[int]string // by node: overrides of the registered address
	inbox     *transport.Inbox
	server    *transport.Server
	log       *slog.Logger
	monitor   *monitor
	wake      func() // called when a peer has reconnected

	refused func(transport.Event) // told of each key that may not connect; may be nil

	traffic  trafficMeter
	warnings limitWarnings
	outdated outdatedLog
	members  atomic.Pointer[map[transport.Key]*peer] // the nodes that share a group with this one; replaced as a whole

	mu       sync.Mutex
	accepted map[transport.Key][]*transport.Link // oldest first; the server bounds them
	known    map[int][]transport.Key             // by seat of group 0: at most formerKeys, oldest first
	listed   allowList                           // by the directory, which overrides known

	// The loop lock guards these.
	sends   transport.Batch
	callers callers
	delay   clientDelay
	asking  *transport.Link // whose frame is being delivered; nil: none

	subscribers subscriberLinks

	nodes     map[transport.Key]*peer // the members, and nodes that were sent something recently
	transient bool                    // there may be some of the latter
	sweptAt   time.Time

	hello       atomic.Pointer[wire.Frame] // tells new connections the directory version; nil while there is none
	reconnected atomic.Bool                // a peer has
	mismatch    chan struct{}              // signals that a peer has become mismatched
}

// peer is one node of the cluster. Two nodes dial each other, but both send on the
// connection that the lower-numbered one dialed, so that replies carry the TCP
// acknowledgements: a third fewer packets. While that is down they use the other.
type peer struct {
	id          int // -1 if it is not known yet
	key         transport.Key
	used        bool            // since the last sweep; the loop lock guards it
	unsent      *wire.Frame     // the last control message while there was no connection; likewise
	address     string          // as registered
	dialed      *transport.Link // nil for this node itself
	lower       bool            // its number is lower than this node's; the loop lock guards it
	heard       *transport.Link // carried its last message; likewise
	reconnected atomic.Bool     // frames to it may have been lost since the replica was last told
	mismatched  atomic.Bool     // its address answers with another key, or refuses this node's
	retired     atomic.Bool     // dialed is closed on purpose

	target atomic.Pointer[string] // the address of dialed's next connection
}

func newPeers(o Options, f *folder, m *monitor, wake func()) (*peers, error) {
	p := &peers{cluster: f.Genesis.ID(), addresses: o.Addresses, inbox: transport.NewInbox(0), log: o.Log, monitor: m, wake: wake, mismatch: make(chan struct{}, 1),
		nodes: map[transport.Key]*peer{}, accepted: map[transport.Key][]*transport.Link{}, known: map[int][]transport.Key{}}
	p.update(nil, f.Directory.Snapshot)
	identity, err := transport.NewIdentity(f.Key)
	if err != nil {
		return nil, err
	}
	p.identity = identity.Protected()
	return p, nil
}

// serve starts accepting connections.
func (p *peers) serve(o Options, f *folder) (err error) {
	options := p.serverOptions()
	options.MaxLinks = int(memory.Budget(o.Memory).Connections() / transport.LinkBytes)
	options.ExtraLinks = int(o.Memory/transport.LinkBytes) - options.MaxLinks // an idle link needs only a third of what it counts for
	p.server, err = listen(o, f, options)
	return err
}

func (p *peers) serverOptions() transport.ServerOptions {
	return transport.ServerOptions{Identity: p.identity, Inbox: p.inbox,
		MayDelegate: p.isOperator, Cluster: p.cluster, AllowProtocol: p.allowProtocol,
		Allow: p.allow, Protected: p.protected, Retired: p.retired, Delay: p.delay.current, Tunnel: p.tunnelTarget, MayTunnel: p.mayTunnel,
		Opened: p.opened, Closed: p.closed, Event: p.serverEvent,
		Drained: func(l *transport.Link) { p.linkUp(p.current()[l.Key()]) },
	}
}

func (p *peers) current() map[transport.Key]*peer {
	if m := p.members.Load(); m != nil {
		return *m
	}
	return nil
}

// link returns the peer for a node, and dials it if it is new. A new address applies from
// the next connection on, because the node may not have moved yet.
func (p *peers) link(node placement.Node, id, self int) *peer {
	key := transport.Key(node.Key)
	x := p.nodes[key]
	if x == nil || p.addresses[x.id] != p.addresses[id] {
		p.drop(x)
		x = &peer{id: id, key: key, address: node.Address}
		if p.nodes[key], p.transient = x, true; key != p.identity.Key() {
			p.dial(x, key)
		}
	} else if x.address != node.Address {
		if x.address = node.Address; x.dialed != nil && p.addresses[id] == "" {
			x.target.Store(new(node.Address))
			x.dialed.Redirect(node.Address)
			p.log.Info("peer has a new address", "peer", id, "address", node.Address)
		}
	}
	x.id, x.lower = id, id >= 0 && id < self
	return x
}

func (p *peers) drop(x *peer) {
	if x != nil {
		delete(p.nodes, x.key)
		go x.close() // waits for the link's goroutines, and this may be one of them
	}
}

// update sets the members and who else may connect, and disconnects everybody else.
func (p *peers) update(list []*peer, dir *directory.Snapshot) {
	members := map[transport.Key]*peer{}
	for _, x := range list {
		members[x.key] = x
	}
	p.members.Store(&members)
	p.inbox.Prefer(func(key transport.Key) bool { return members[key] != nil })
	p.traffic.classify(list, dir)
	for key, x := range p.nodes {
		if node := dir.Node(x.id); members[key] == nil && (node == nil || node.Key != key || node.State == directory.Removed || dir.Version == 0) {
			p.drop(x)
		}
	}
	p.transient = len(p.nodes) > len(members)
	p.mu.Lock()
	p.listed.set(dir)
	accepted := slices.Concat(slices.Collect(maps.Values(p.accepted))...)
	p.mu.Unlock()
	for _, l := range accepted {
		if !p.serves(l) {
			go l.Close()
		}
	}
}

// poll reports the peers that may have missed frames, and closes idle links.
func (p *peers) poll(linkUp func(auth.PublicKey)) {
	now := time.Now()
	p.callers.sweep(now)
	p.subscribers.tellLosses(p.sends.Offer, now)
	if p.reconnected.Swap(false) {
		for key, x := range p.nodes {
			if !x.reconnected.Swap(false) {
				continue
			}
			if f := x.unsent; f != nil {
				x.unsent = nil
				p.toPeer(x, f)
			}
			linkUp(key)
		}
	}
	if p.transient && time.Since(p.sweptAt) >= linkIdle {
		for key, x := range p.nodes {
			if !x.used && p.current()[key] == nil {
				p.drop(x)
			}
			x.used = false
		}
		p.sweptAt, p.transient = time.Now(), len(p.nodes) > len(p.current())
	}
}

// dial makes the link to a peer. It logs each outage, and its end, once.
func (p *peers) dial(x *peer, key transport.Key) {
	address := cmp.Or(p.addresses[x.id], x.address)
	x.target.Store(&address)
	log, connected, connectedAt := p.log.With("peer", x.id), false, ""
	x.dialed = transport.Dial(transport.DialOptions{
		Address: address, Want: key, Identity: p.identity, Inbox: p.inbox,
		Up: func(l *transport.Link) {
			p.traffic.began(l)
			if x.mismatched.Store(false); !connected {
				connected, connectedAt = true, *x.target.Load()
				log.Info("peer connected", "address", connectedAt)
			}
			p.linkUp(x)
		},
		Down: func(l *transport.Link) {
			p.traffic.ended(l)
			if connected = false; !x.retired.Load() {
				log.Warn("peer connection lost", "address", connectedAt)
			}
		},
		Event: func(e transport.Event) {
			if e.Kind == transport.RefusedKey || e.Kind == transport.Unwelcome {
				x.mismatched.Store(true)
				select {
				case p.mismatch <- struct{}{}:
				default:
				}
			}
			if p.event(e); !connected && e.Kind != transport.DroppedFrames {
				log.Warn("cannot connect to peer", "address", e.Addr, "kind", e.Kind.String(), "error", e.Reason)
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
	if x.used = true; (x.lower || x.down()) && x.heard != nil && x.heard.Connected() {
		l = x.heard
	} else if f.Kind == control.Kind && x.down() {
		if links := p.acceptedFrom(x.key); len(links) > 0 {
			l = links[len(links)-1]
		} else {
			x.unsent = f
		}
	}
	if l != nil {
		p.sends.Offer(l, f.Raw())
		p.monitor.sent(f)
	}
}

// hear notes the link on which a peer sends. If frames to it now take another link,
// those on the previous one may be lost.
func (p *peers) hear(x *peer, l *transport.Link) {
	if x.heard != l && (x.lower || x.down()) {
		p.linkUp(x)
	}
	x.heard = l
}

// linkUp has the loop resend what a peer may have missed. x is nil for a client.
func (p *peers) linkUp(x *peer) {
	if x != nil {
		x.reconnected.Store(true)
		p.reconnected.Store(true)
	}
	p.wake()
}

// asked learns on which connection the answers to a frame belong.
func (p *peers) asked(l *transport.Link, f *wire.Frame) {
	who, question := questionOf(l.Key(), f)
	p.callers.note(who, l, question)
	if message.Kind(f.Kind) == message.KindRequest {
		p.delay.Asked(l, l.Key(), time.Now())
	}
}

// toClient sends a frame on the connection that asked for it. If that is unknown, it uses all of the
// client's connections, whose sessions pick out their own replies. If those are many, the frame goes only to
// the one that is being served: any other session asks again, and is then answered at once.
func (p *peers) toClient(key transport.Key, f *wire.Frame) {
	who, question := questionOf(key, f)
	if message.IsTentative(f) { // the final reply follows
		question = 0
	}
	asked := p.callers.answer(who, question)
	if f.Kind == subscription.Kind {
		p.toSubscriber(who, asked, f)
		return
	}
	unasked := f.Kind == control.Kind && who.thread == message.Thread{} && p.nodes[key] == nil
	if l := p.asking; message.Kind(f.Kind) == message.KindEpochs && l != nil && l.Key() == key {
		asked = l // it names no thread, and each connection that needs it gets its own
	}
	if l := asked; l != nil && !unasked {
		if message.Kind(f.Kind) == message.KindReply {
			p.delay.Answered(l, time.Now())
		}
		p.sends.Offer(l, f.Raw())
		return
	}
	links := p.acceptedFrom(key)
	if x := p.nodes[key]; x != nil && len(links) == 0 {
		p.toPeer(x, f)
	}
	if len(links) > maxBroadcast {
		if l := p.asking; l != nil && l.Key() == key {
			p.sends.Offer(l, f.Raw())
		}
		return
	}
	for _, l := range links {
		p.sends.Offer(l, f.Raw())
	}
}

func (p *peers) acceptedFrom(key transport.Key) []*transport.Link {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.accepted[key]
}

// admit lets the members of a newer epoch connect.
func (p *peers) admit(members []auth.PublicKey) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, key := range members {
		had := slices.DeleteFunc(p.known[id], func(k transport.Key) bool { return k == transport.Key(key) })
		p.known[id] = append(had[max(0, len(had)+1-formerKeys):], transport.Key(key))
	}
}

// allow accepts clients, members and recent members.
func (p *peers) allow(key transport.Key) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	member := p.current()[key] != nil
	if allowed, ok := p.listed.check(key); ok || member {
		return allowed || member
	}
	for _, keys := range p.known {
		if slices.Contains(keys, key) {
			return true
		}
	}
	return false
}

// protected reports whether a key's connections come before those of clients when the node is full.
func (p *peers) protected(key transport.Key) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current()[key] != nil || p.listed.runsCluster(key) && p.standingOf(key) == inUse
}

// retired reports whether a key that may connect is one that a node no longer uses.
func (p *peers) retired(key transport.Key) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current()[key] == nil && (p.listed.retired(key) || p.standingOf(key) != inUse)
}

// isOperator reports whether a key may connect through a temporary key.
func (p *peers) isOperator(key transport.Key) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.listed.dir != nil && p.listed.dir.Head.IsOperator(key)
}

// tunnelTarget lets tunnels lead only to the registered addresses of the cluster's nodes. It returns
// the address at which this node reaches that one.
func (p *peers) tunnelTarget(requested string) (address string, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.listed.nodes.nodes {
		if n.Address == requested && n.State != directory.Removed {
			return cmp.Or(p.addresses[n.ID], n.Address), true
		}
	}
	return "", false
}

// announce sets the directory version that new connections are told.
func (p *peers) announce(dir *directory.Copy) {
	if dir.Version > 0 {
		p.hello.Store(control.Packet{Body: &control.Hello{Version: dir.Version}}.Frame(dir.Epoch.Config.Cluster))
	}
}

func (p *peers) opened(l *transport.Link) {
	p.traffic.began(l)
	p.delay.links.Add(1)
	if f := p.hello.Load(); f != nil {
		l.Send(f.Raw())
	}
	p.mu.Lock()
	p.accepted[l.Key()] = append(p.accepted[l.Key()], l)
	p.mu.Unlock()
	if !p.serves(l) { // revoked or outdated during the handshake, when update could not see the link
		go l.Close()
	}
}

func (p *peers) closed(l *transport.Link) {
	p.traffic.ended(l)
	p.delay.links.Add(-1)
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

// serverEvent also warns that the node turns connections away.
func (p *peers) serverEvent(e transport.Event) {
	p.event(e)
	if e.Kind == transport.RefusedKey && p.refused != nil {
		p.refused(e)
	}
	p.warnings.note(p.log, e, time.Now())
}

func (p *peers) close() (err error) {
	for _, x := range p.nodes {
		x.close()
	}
	if p.server != nil {
		err = p.server.Close()
	}
	p.inbox.Close()
	return err
}
