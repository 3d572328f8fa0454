package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/fdlimit"
	"github.com/tagma-db/tagma/internal/base/sockets"
	"github.com/tagma-db/tagma/wire"
)

const (
	maxUnproven = 256 // connections of a server that have not yet proven an allowed key
	maxPerKey   = 64  // connections of one key
)

// ServerOptions say what to accept. Opened, Closed, Drained and Event may be nil.
type ServerOptions struct {
	Listen   string    // "host:port"; port 0 lets the system choose
	Identity *Identity // who we are
	Inbox    *Inbox    // where the frames of all links go

	// Allow is asked for every connection, after the other end has proven its
	// key, by many goroutines at once. False closes the connection.
	Allow func(Key) bool

	// Opened is called for every link before its first frame is read, Closed
	// when it has ended, and Drained when its queue had refused frames and is
	// empty again.
	Opened, Closed, Drained func(*Link)

	Event func(Event)

	// Protected, if set, names the keys whose first four connections come before all others
	// when file descriptors run short. It must not call the server.
	Protected func(Key) bool

	// MayDelegate, if set, names the keys that may connect through a temporary key, with an
	// auth.Delegation for Cluster. Such a link has the delegating key, of which Allow is asked as well.
	MayDelegate func(Key) bool
	Cluster     wire.Digest

	// Tunnel, if set, lets allowed keys reach other servers through this one; see Identity.Through.
	// It returns where to connect for a requested address, and must refuse all but a known few.
	Tunnel func(requested string) (address string, ok bool)
}

// Server accepts connections and makes a Link of each that proves an allowed
// key. It has at most 256 connections that have not; for a further one it closes
// the oldest of the address that has the most, so that who holds many pays for
// them, and not who comes from elsewhere. Of one key it keeps the 64 newest and closes the oldest, because the
// oldest are most likely the remains of a process or network that is gone.
//
// It leaves the process the file descriptors that its stores and dialed links need. At that limit
// a new connection replaces one of a key that has more, or is refused as AtCapacity.
type Server struct {
	options   ServerOptions
	listener  net.Listener
	tls       *tls.Config
	delegated *tls.Config // for dialers that offer a delegation; nil without MayDelegate
	gates     gates
	flood     flood
	tunnels   tunnels
	closing   context.Context
	cancel    context.CancelFunc
	running   sync.WaitGroup // the accepting goroutine and one for each connection

	mu       sync.Mutex
	unproven []*conn // oldest first, at most maxUnproven
	conns    map[*conn]struct{}
	links    map[Key][]*conn // proven; oldest first, 1 to maxPerKey of each key
	linked   int             // connections in links

	unprovenFiles, linkFiles *fdlimit.Account
}

// Serve listens and accepts until Close. The error is net's, wrapped, for
// instance because the port is in use.
func Serve(options ServerOptions) (*Server, error) {
	listener, err := sockets.For(options.Listen).Listen(options.Listen)
	if err != nil {
		return nil, fmt.Errorf("transport: %w", err)
	}
	return serve(options, listener), nil
}

func serve(options ServerOptions, listener net.Listener) *Server {
	return serveWithin(fdlimit.Process, options, listener)
}

func serveWithin(budget *fdlimit.Budget, options ServerOptions, listener net.Listener) *Server {
	options.Opened = orElse(options.Opened, ignoreLink)
	options.Closed = orElse(options.Closed, ignoreLink)
	options.Drained = orElse(options.Drained, ignoreLink)
	options.Event = orElse(options.Event, ignoreEvent)
	s := &Server{
		options: options,
		tls:     options.Identity.serverConfig(),
		conns:   map[*conn]struct{}{},
		links:   map[Key][]*conn{},
		gates:   gates{each: map[netip.Prefix]*gate{}},
	}
	s.listener = screened(listener, &s.flood)
	s.unprovenFiles, s.linkFiles = budget.Account(s.shed), budget.Account(s.shed)
	s.unprovenFiles.Reserve(reservedUnproven)
	s.linkFiles.Reserve(reservedLinks)
	s.tunnels.files, s.tunnels.gates = budget.Account(s.tunnels.shed), map[tunnelQueue]*gate{}
	if options.Tunnel != nil {
		s.tls.NextProtos = append(s.tls.NextProtos, tunnelVersion)
	}
	s.tls.GetConfigForClient = s.greet
	if options.MayDelegate != nil {
		s.delegated = options.Identity.delegationConfig(options.Cluster)
		s.delegated.NextProtos = s.tls.NextProtos
	}
	s.closing, s.cancel = context.WithCancel(context.Background())
	s.running.Go(s.accept)
	return s
}

// Addr returns the address listened on, with the port the system chose.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Close stops accepting, closes all links and waits until their goroutines and
// callbacks have returned; so it must not be called by one of them, nor while
// holding a lock that one takes. The error is that of closing the listener; a
// second call returns nil.
func (s *Server) Close() error {
	s.mu.Lock()
	var err error
	if s.closing.Err() == nil {
		s.cancel()
		err = s.listener.Close()
	}
	for c := range s.conns {
		c.shut()
	}
	s.mu.Unlock()
	s.running.Wait()
	s.unprovenFiles.Reserve(0)
	s.linkFiles.Reserve(0)
	return err
}

func (s *Server) accept() {
	for {
		raw, err := s.listener.Accept()
		var pause time.Duration
		switch {
		case err == nil:
			pause = s.admit(raw)
		case s.closing.Err() != nil:
			return
		case errors.Is(err, errStalled):
			s.options.Event(newEvent(TooManyConnections, Key{}, s.flood.from.String(), err.Error()))
			pause = s.flood.pause(floodBatch)
		case errors.Is(err, errReset):
			s.options.Event(newEvent(BadHandshake, Key{}, "", err.Error()))
		default:
			// Out of file descriptors, most likely: let some be given back.
			s.options.Event(newEvent(AcceptFailed, Key{}, s.Addr().String(), err.Error()))
			pause = minPause
		}
		if pause > 0 && !sleep(s.closing.Done(), pause) {
			return
		}
	}
}

// admit starts a connection, and ends another if too many are unproven. It returns how long
// to wait before the next.
func (s *Server) admit(raw net.Conn) (pause time.Duration) {
	c := newConn(raw, tls.Server, s.tls, s.options.Inbox)
	s.mu.Lock()
	if s.closing.Err() != nil {
		s.mu.Unlock()
		c.shut()
		return 0
	}
	s.unproven, s.conns[c] = append(s.unproven, c), struct{}{}
	out := s.surplusUnproven()
	batch := s.batchSize()
	s.running.Go(func() { s.attend(c) })
	s.mu.Unlock()
	if len(out) == 0 {
		return 0
	}
	s.evict(out...)
	s.flood.from = out[0].conn.wire.from
	return s.flood.pause(batch)
}

// prove takes a connection from the unproven ones, if it is there. The caller
// holds s.mu.
func (s *Server) prove(c *conn) {
	if i := slices.Index(s.unproven, c); i >= 0 {
		s.unproven = slices.Delete(s.unproven, i, i+1)
		s.unprovenFiles.Use(len(s.unproven))
	}
}

// crowding is the oldest connection of the network from which most come, of those
// that have said nothing yet, if there are any. The last one had no time to say anything.
func crowding(conns []*conn) *conn {
	silent := make([]*conn, 0, len(conns))
	for _, c := range conns[:len(conns)-1] {
		if !c.wire.heard.Load() {
			silent = append(silent, c)
		}
	}
	if len(silent) > 0 {
		conns = silent
	}
	count, most := map[netip.Prefix]int{}, netip.Prefix{}
	for rest := conns; len(rest) > 0; { // in runs of one network, because a flood has few and hashing is slow
		from, run := rest[0].wire.from, 1
		for run < len(rest) && rest[run].wire.from == from {
			run++
		}
		if count[from] += run; count[from] > count[most] {
			most = from
		}
		rest = rest[run:]
	}
	return conns[slices.IndexFunc(conns, func(c *conn) bool { return c.wire.from == most })]
}

// networkOf is what one party can have of addresses: one of IPv4, 2^64 of IPv6.
func networkOf(a net.Addr) netip.Prefix {
	tcp, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Prefix{}
	}
	ip := tcp.AddrPort().Addr().Unmap()
	p, _ := ip.Prefix(min(64, ip.BitLen()))
	return p
}

// attend is the life of one connection.
func (s *Server) attend(c *conn) {
	key, kind, err := s.authenticate(c)
	if err == nil && c.wantsTunnel() {
		s.serveTunnel(c, key)
		s.forget(c, key)
		return
	}
	addr := c.wire.RemoteAddr().String()
	if err == nil {
		link := &Link{
			key:     key,
			addr:    addr,
			opened:  s.options.Opened,
			closed:  s.options.Closed,
			drained: s.options.Drained,
			event:   s.options.Event,
			stop:    c.shut,
		}
		if !c.expires.IsZero() {
			defer time.AfterFunc(time.Until(c.expires), c.shut).Stop()
		}
		link.run(c)
	} else if !c.feed.hasEnded() { // else we broke the handshake off ourselves
		s.options.Event(newEvent(kind, key, addr, err.Error()))
	}
	if c.wire.queued && !c.feed.hasFed() && kind != AtCapacity { // a refused client could send nothing
		s.gates.wasted(time.Now(), c.wire.from)
	}
	s.forget(c, key)
}

var errNotAllowed = errors.New("key not allowed")

// authenticate does the handshake, asks Allow and greets. With an error comes
// the kind of event it is, and the key if it was proven.
func (s *Server) authenticate(c *conn) (Key, Kind, error) {
	defer func() {
		s.mu.Lock()
		s.prove(c)
		s.mu.Unlock()
	}()
	if err := c.wire.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return Key{}, BadHandshake, err
	}
	if err := c.tls.Handshake(); err != nil {
		return Key{}, handshakeKind(err), err
	}
	key, err := provenKey(c.tls.ConnectionState())
	if err != nil {
		return Key{}, handshakeKind(err), err
	}
	if key, c.expires, err = s.principal(c.tls.ConnectionState().PeerCertificates[0], key); err != nil {
		return key, RefusedKey, err
	}
	if !s.options.Allow(key) {
		return key, RefusedKey, errNotAllowed
	}
	if c.wantsTunnel() {
		return key, 0, nil
	}
	if !s.seat(c, key) {
		_, _ = c.tls.Write([]byte{refusal}) // it is closed in any case
		return key, AtCapacity, errAtCapacity
	}
	if _, err := c.tls.Write([]byte{greeting}); err != nil {
		return key, handshakeKind(err), err
	}
	return key, 0, c.wire.SetDeadline(time.Time{})
}

// forget is the end of a connection, whether or not it was ever proven.
func (s *Server) forget(c *conn, key Key) {
	c.shut()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	s.unlink(c, key)
}
