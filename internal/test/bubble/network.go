package bubble

import (
	"context"
	"crypto/ed25519"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
)

// addresses are those of all hosts. They are loopback addresses, for which a node looks up no name.
var addresses = netip.MustParsePrefix("127.254.0.0/16")

const (
	port       = 7400
	leastDelay = 500 * time.Microsecond // of a path that works; each write takes up to twice as long
	redial     = time.Second            // after which an unanswered request to connect is repeated
	backlog    = 4096                   // connections that a listener has not accepted yet
)

// Network connects hosts as TCP does. It is safe for concurrent use.
type Network struct {
	mu          sync.Mutex // also guards the hosts and connections
	newest      netip.Addr
	hosts       map[netip.Addr]*Host
	owners      map[[32]byte]*Host // by public key
	impairments map[*impairment]bool
	conns       map[*conn]bool // the ends that are not closed
}

func newNetwork() *Network {
	return &Network{newest: addresses.Addr(), hosts: map[netip.Addr]*Host{}, owners: map[[32]byte]*Host{},
		impairments: map[*impairment]bool{}, conns: map[*conn]bool{}}
}

// Path says what is wrong between two hosts, in both directions. The zero value is a path that works.
type Path struct {
	Cut     bool          // nothing arrives, but connections survive and go on afterwards
	Delay   time.Duration // of each byte
	PerByte time.Duration // limits the bandwidth of each connection
}

type impairment struct {
	a, b *Host
	Path
}

// Impair worsens the path between two hosts until repair is called. A nil b stands for all hosts.
func (n *Network) Impair(a, b *Host, p Path) (repair func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	x := &impairment{a, b, p}
	n.impairments[x] = true
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.impairments, x)
		for c := range n.conns {
			c.changed.Broadcast()
		}
	}
}

// path adds up the impairments between two hosts.
func (n *Network) path(a, b *Host) (p Path) {
	for x := range n.impairments {
		if x.a == a && (x.b == b || x.b == nil) || x.a == b && (x.b == a || x.b == nil) {
			p = Path{p.Cut || x.Cut, p.Delay + x.Delay, max(p.PerByte, x.PerByte)}
		}
	}
	p.Delay += leastDelay + rand.N(leastDelay)
	return p
}

// NewHost adds a host that is switched on.
func (n *Network) NewHost() *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.newHost()
}

func (n *Network) newHost() *Host {
	n.newest = n.newest.Next()
	n.hosts[n.newest] = &Host{network: n, ip: n.newest}
	return n.hosts[n.newest]
}

// Listen implements sockets.Network.
func (n *Network) Listen(address string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.hostAt(address)
	switch {
	case h == nil:
		return nil, socketError("listen", syscall.EADDRNOTAVAIL)
	case h.listener != nil:
		return nil, socketError("listen", syscall.EADDRINUSE)
	}
	h.listener = &listener{host: h, waiting: make(chan *conn, backlog)}
	return h.listener, nil
}

func (n *Network) hostAt(address string) *Host {
	if at, err := netip.ParseAddrPort(address); err == nil && at.Port() == port {
		return n.hosts[at.Addr()]
	}
	return nil
}

// Dial implements sockets.Network. A key that no host owns gets a new one.
func (n *Network) Dial(ctx context.Context, dialer [32]byte, address string) (net.Conn, error) {
	n.mu.Lock()
	if n.owners[dialer] == nil {
		n.owners[dialer] = n.newHost()
	}
	from := n.owners[dialer]
	n.mu.Unlock()
	return from.Dial(ctx, address)
}

func socketError(op string, errno syscall.Errno) error {
	return &net.OpError{Op: op, Net: "tcp", Err: os.NewSyscallError(op, errno)}
}

// Host is a computer with one IP address, and one port on which it can listen.
type Host struct {
	network  *Network
	ip       netip.Addr
	off      bool
	listener *listener
	dialed   uint16 // connections so far, which numbers their ports
}

// Address returns the host:port on which the host can listen.
func (h *Host) Address() string { return h.addr(port).String() }

func (h *Host) addr(port uint16) net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(h.ip, port))
}

// Own makes the links of a key start at this host.
func (h *Host) Own(key ed25519.PrivateKey) {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.network.owners[[32]byte(key.Public().(ed25519.PublicKey))] = h
}

// PowerOff silences the host and its connections. What they have sent before still arrives.
// Their other ends learn nothing until PowerOn.
func (h *Host) PowerOff() {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.off = true
	for c := range h.network.conns {
		if c.host == h {
			c.dead = true
		}
	}
}

// PowerOn lets the host make new connections, and resets those that it had.
func (h *Host) PowerOn() {
	h.Reset()
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.off = false
}

// Reset breaks the host's connections, and drops what they have under way.
func (h *Host) Reset() {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	for c := range h.network.conns {
		if c.host == h || c.peer.host == h {
			c.reset()
		}
	}
}

// Dial connects from this host. It keeps trying while the path is cut or either host is off.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	for wait := h.roundTrip(address); async.Sleep(ctx, wait); wait = redial {
		if c, answered := h.connect(address); c != nil {
			return c, nil
		} else if answered {
			return nil, socketError("dial", syscall.ECONNREFUSED)
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
}

func (h *Host) roundTrip(address string) time.Duration {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	return 2 * h.network.path(h, h.network.hostAt(address)).Delay
}

func (h *Host) connect(address string) (_ *conn, answered bool) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	to := n.hostAt(address)
	switch {
	case to == nil || to.off || h.off || n.path(h, to).Cut:
		return nil, false
	case to.listener == nil || len(to.listener.waiting) == backlog:
		return nil, true
	}
	h.dialed++
	near, far := newConn(h, 1<<15|h.dialed), newConn(to, port)
	near.peer, far.peer = far, near
	to.listener.waiting <- far
	return near, true
}

type listener struct {
	host    *Host
	waiting chan *conn // closed by Close
}

func (l *listener) Addr() net.Addr { return l.host.addr(port) }

func (l *listener) Accept() (net.Conn, error) {
	if c, open := <-l.waiting; open {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l *listener) Close() error {
	l.host.network.mu.Lock()
	defer l.host.network.mu.Unlock()
	if l.host.listener != l {
		return net.ErrClosed
	}
	l.host.listener = nil
	close(l.waiting)
	for c := range l.waiting {
		c.close()
	}
	return nil
}
