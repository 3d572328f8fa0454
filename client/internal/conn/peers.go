package conn

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/transport"
)

const (
	// settleTime is how long a client that lacks a quorum waits for links that are neither made nor refused.
	settleTime = 300 * time.Millisecond

	// admissionTime is that within which a node begins a handshake, or says that it is busy. It leaves a call
	// with the default timeout some time to go around a node that stays silent.
	admissionTime = 3200 * time.Millisecond

	peerIdle     = 30 * time.Second // after which a link to a node outside the groups in use is closed
	exploreBatch = 8                // nodes dialed at a time in search of a route
	exploreLimit = 32               // connected nodes at which the search dials no more
)

// endpoint identifies a link. With a zero key it is a scout: it accepts any key, and
// only carries requests for certified routes.
type endpoint struct {
	key     auth.PublicKey
	address string
}

func (e endpoint) scout() bool { return e.key == auth.PublicKey{} }

// Peer is the link to one node.
type Peer struct {
	endpoint
	*transport.Link
	distance distance
	dialed   time.Time                   // on the clock of sshagent.Now, because a handshake may wait for a prompt
	stalls   *stalls                     // of the router
	stalled  time.Duration               // their total when it was dialed
	connects atomic.Uint64               // rises whenever frames may have been lost
	failure  atomic.Pointer[linkFailure] // nil while connected or on the first attempt
	setup    atomic.Int64                // how long the first attempt took, if it succeeded

	id     int         // of the node, or -1; guarded by Router.routing
	used   time.Time   // last use other than as a member; guarded likewise
	inflow flow.Inflow // guarded likewise
}

type linkFailure struct {
	kind  transport.Kind
	text  string
	since time.Time
}

func (p *Peer) failed() linkFailure {
	if f := p.failure.Load(); f != nil {
		return *f
	}
	return linkFailure{}
}

// onFirstAttempt reports whether the link has neither connected nor failed yet.
func (p *Peer) onFirstAttempt() bool { return !p.Connected() && p.failure.Load() == nil }

// connecting reports whether the first attempt is likely to succeed or fail soon.
func (p *Peer) connecting() bool { return p.onFirstAttempt() && p.age() <= settleTime }

// heldUpHere reports whether the link is connecting, and this process has stalled since it was dialed.
func (p *Peer) heldUpHere() bool { return p.connecting() && p.stalls.total() > p.stalled }

// keptWaiting reports whether the node runs, and has yet to find the time or the room for this link.
func (p *Peer) keptWaiting() bool {
	switch p.failed().kind {
	case transport.TooManyConnections, transport.Overloaded, transport.AtCapacity:
		return true
	case 0, transport.Unreachable:
		return p.Handshaking() && (!p.onFirstAttempt() || p.age() <= admissionTime)
	}
	return false
}

// age is the time since the link was dialed.
func (p *Peer) age() time.Duration {
	return sshagent.Now().Sub(p.dialed) - (p.stalls.total() - p.stalled)
}

// pool holds the links that all keyspaces share.
type pool struct {
	identity *transport.Identity
	inbox    *transport.Inbox
	stalls   *stalls
	override map[int]string        // Options.Addresses
	event    func(transport.Event) // may be nil
	changed  func(transport.Kind)  // called when a link is made or fails

	peers    []*Peer // in the order of dialing
	explored int     // position in the known nodes
	closed   bool
	closing  sync.WaitGroup
}

// node returns the link to a node, and dials it if necessary.
func (s *pool) node(n route.Node) *Peer { return s.get(n.ID, s.endpointOf(n)) }

// endpointOf says where to reach a node. A registered address is only a hint, so a connection
// to the node's key is used for as long as it lasts: the node may not have moved yet.
func (s *pool) endpointOf(n route.Node) endpoint {
	if given := s.override[n.ID]; given != "" {
		return endpoint{n.Key, given}
	}
	if at := slices.IndexFunc(s.peers, func(p *Peer) bool { return p.key == n.Key && p.Connected() }); at >= 0 {
		return s.peers[at].endpoint
	}
	return endpoint{n.Key, n.Address}
}

// outdated reports whether a member that is not connected should be reached at another address.
func (s *pool) outdated(m *Members) bool {
	for seat, p := range m.Peers {
		if !s.closed && !p.Connected() && p.endpoint != s.endpointOf(route.Node{ID: m.IDs[seat], Node: m.Placement.Nodes[seat]}) {
			return true
		}
	}
	return false
}

func (s *pool) get(id int, e endpoint) *Peer {
	if at := slices.IndexFunc(s.peers, func(p *Peer) bool { return p.endpoint == e }); at >= 0 {
		if id >= 0 {
			s.peers[at].id = id
		}
		return s.peers[at]
	}
	p := &Peer{endpoint: e, id: id, dialed: sshagent.Now(), stalls: s.stalls, stalled: s.stalls.total()}
	if s.closed {
		p.Link = new(transport.Link) // never connected
		return p
	}
	fail := func(kind transport.Kind, text string) {
		p.failure.Store(&linkFailure{kind, text, time.Now()})
		s.changed(kind)
	}
	p.Link = transport.Dial(transport.DialOptions{
		Address: e.address, Want: e.key, AnyKey: e.scout(), Identity: s.identity, Inbox: s.inbox,
		Up: func(*transport.Link) {
			first := p.connects.Add(1) == 1
			if p.failure.Swap(nil) == nil && first {
				p.setup.Store(int64(p.age()))
			}
			s.changed(0)
		},
		Down: func(*transport.Link) { fail(0, "connection lost") },
		Event: func(x transport.Event) {
			if x.Kind != transport.DroppedFrames {
				fail(x.Kind, x.Kind.String()+": "+x.Reason)
			}
			if s.event != nil && !e.scout() {
				s.event(x)
			}
		},
	})
	s.peers = append(s.peers, p)
	return p
}

// explore dials the next of the known nodes, and sends scouts to the addresses whose
// key is unknown or has changed.
func (s *pool) explore(t *route.Table) {
	known, now := t.Nodes(), time.Now()
	for range min(exploreBatch, len(known), exploreLimit-len(s.up())) {
		s.node(known[s.explored%len(known)]).used = now
		s.explored++
	}
	for _, id := range slices.Sorted(maps.Keys(s.override)) {
		if n, ok := t.Node(id); ok {
			s.node(n).used = now
		} else {
			s.get(-1, endpoint{address: s.override[id]}).used = now
		}
	}
	for _, p := range s.peers {
		superseded := func(q *Peer) bool { return q.address == p.address && !q.scout() && q.Connected() }
		if p.failed().kind == transport.RefusedKey && !slices.ContainsFunc(s.peers, superseded) {
			s.get(-1, endpoint{address: p.address}).used = now
		}
	}
}

// up returns the connected peers, scouts included.
func (s *pool) up() []*Peer {
	return slices.DeleteFunc(slices.Clone(s.peers), func(p *Peer) bool { return !p.Connected() })
}

// drop closes links in the background, because closing waits for their callbacks.
func (s *pool) drop(unwanted func(*Peer) bool) {
	s.peers = slices.DeleteFunc(s.peers, func(p *Peer) bool {
		if !unwanted(p) {
			return false
		}
		s.closing.Go(p.Close)
		return true
	})
}
