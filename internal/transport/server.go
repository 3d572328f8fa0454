package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/fdlimit"
	"github.com/tagma-db/tagma/internal/base/sockets"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// ServerOptions say what to accept. Opened, Closed, Drained and Event may be nil.
type ServerOptions struct {
	Listen   string    // "host:port"; port 0 lets the system choose
	Identity *Identity // who we are
	Inbox    *Inbox    // where the frames of all links go

	// Allow is asked for every connection, after the other end has proven its
	// key, by many goroutines at once. False closes the connection.
	Allow func(Key) bool

	// AllowProtocol, if set, is asked in the same way before an allowed key gets a link. See Link.Protocol.
	AllowProtocol func(key Key, version int) bool

	// Opened is called for every link before its first frame is read, Closed
	// when it has ended, and Drained when its queue had refused frames and is
	// empty again.
	Opened, Closed, Drained func(*Link)

	Event func(Event)

	// Protected, if set, names the keys whose first four connections come before all others
	// when the server is full. It must not call the server.
	Protected func(Key) bool

	// Retired, if set, names allowed keys that may have become public. Their handshakes are rate-limited
	// like those of strangers, and their links go first when the server is full. It must not call the server.
	Retired func(Key) bool

	// MaxLinks bounds the links, each of which counts for LinkBytes of memory. Protected keys may have 16 more. 0 means 4,096.
	MaxLinks int
	// ExtraLinks is by how many links the keys that have at most 64 each may exceed MaxLinks together.
	// One key can thus add little memory, while many keys with a few links each all get in.
	ExtraLinks int

	// Delay, if set, returns by how much a lack of CPU time delays the answers to the present links. While that
	// is long, the server admits new links slowly or not at all. It is called often, and must not call the server.
	Delay func() time.Duration

	// MayDelegate, if set, names the keys that may connect through a temporary key, with an
	// auth.Delegation for Cluster. Such a link has the delegating key, of which Allow is asked as well.
	MayDelegate func(Key) bool
	Cluster     wire.Digest

	// Tunnel, if set, lets allowed keys reach other servers through this one; see Identity.Through.
	// It returns where to connect for a requested address, and must refuse all but a known few.
	Tunnel func(requested string) (address string, ok bool)

	// MayTunnel, if set, names the allowed keys that may have tunnels. A Retired key never may.
	// It is asked again every second while a tunnel is open, and must not call the server.
	MayTunnel func(Key) bool
}

// Server accepts connections and makes a Link of each that proves an allowed key.
//
// Connections that have proven nothing may use the room that links leave, up to 8,192, and can
// always be 256. For a further one the server closes one of the address that has the most, so
// that who holds many pays for them, and not who comes from elsewhere.
//
// It has at most MaxLinks+ExtraLinks links, and leaves the process the file descriptors that its stores and dialed
// links need. At either limit a new connection is refused as AtCapacity, unless it is within the share
// that its key or its address is guaranteed. It then replaces the newest link of one that has more.
type Server struct {
	options   ServerOptions
	listener  net.Listener
	tls       *tls.Config
	delegated *tls.Config // for dialers that offer a delegation; nil without MayDelegate
	flood     flood
	tunnels   tunnels
	closing   context.Context
	cancel    context.CancelFunc
	running   sync.WaitGroup // the accepting goroutine and one for each connection

	mu       sync.Mutex
	conns    map[*socket]*applicant
	rooms    map[Key]*room // of the send queues of each key that has a link
	acceptor *admission.Acceptor[*applicant]
	nextTurn *time.Timer // calls dispatch; nil until a connection has waited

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
	options.Protected, options.Retired = orNone(options.Protected), orNone(options.Retired)
	options.MaxLinks = cmp.Or(max(options.MaxLinks, 0), defaultMaxLinks)
	if options.Delay == nil {
		options.Delay = func() time.Duration { return 0 }
	}
	s := &Server{options: options, tls: options.Identity.serverConfig(), conns: map[*socket]*applicant{}, rooms: map[Key]*room{}}
	s.acceptor = admission.NewAcceptor(admission.AcceptorOptions[*applicant]{
		MaxLinks: options.MaxLinks, ExtraLinks: max(options.ExtraLinks, 0),
		Protected: options.Protected, Retired: options.Retired, Delay: options.Delay,
		UnprovenFiles: func(count int) bool { return s.unprovenFiles.Use(count) },
		LinkFiles:     func(count int) bool { return s.linkFiles.Use(count) },
		Decided:       func(a *applicant) { close(a.decided) },
	})
	s.listener = screened(listener, &s.flood)
	s.unprovenFiles, s.linkFiles = budget.Account(s.shed), budget.Account(s.shed)
	s.unprovenFiles.Reserve(reservedUnproven)
	s.linkFiles.Reserve(reservedLinks)
	s.tunnels.files = budget.Account(s.tunnels.shed)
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

// orNone returns a test of keys, or one that no key passes if it is nil.
func orNone(test func(Key) bool) func(Key) bool {
	if test == nil {
		return func(Key) bool { return false }
	}
	return test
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
	for _, a := range s.conns {
		a.shut()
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
			s.mu.Lock()
			pause = s.acceptor.Screened()
			s.mu.Unlock()
		case errors.Is(err, errReset):
			s.options.Event(newEvent(BadHandshake, Key{}, "", err.Error()))
		default:
			// Out of file descriptors, most likely: let some be given back.
			s.options.Event(newEvent(AcceptFailed, Key{}, s.Addr().String(), err.Error()))
			pause = admission.MinRedial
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
	c.wire.accepted, c.wire.quota = true, handshakeQuota
	s.mu.Lock()
	if s.closing.Err() != nil {
		s.mu.Unlock()
		c.shut()
		return 0
	}
	a := &applicant{conn: c, decided: make(chan struct{})}
	admitted, crowding := s.acceptor.Accept(a, c.wire.from, time.Now())
	a.admitted, s.conns[c.wire] = admitted, a
	s.running.Go(func() { s.attend(a) })
	s.unlockAndEvict(crowding.Evicted)
	if crowding.Network.IsValid() {
		s.flood.from = crowding.Network
	}
	return crowding.Pause
}

// attend is the life of one connection.
func (s *Server) attend(a *applicant) {
	c := a.conn
	key, kind, err := s.authenticate(a)
	defer s.forget(a, key)
	if a.overloaded {
		kind = Overloaded
	}
	switch {
	case err == nil && c.wantsTunnel():
		a.tunnel = true
		s.mu.Lock()
		s.acceptor.Pass(a.admitted, key, time.Now())
		s.unlock()
		s.serveTunnel(c, key)
	case err == nil:
		s.runLink(c, key, a.protocol)
	case !c.feed.hasEnded(): // else we broke the handshake off ourselves
		s.options.Event(newEvent(kind, key, c.wire.RemoteAddr().String(), err.Error()))
	}
}

// runLink makes a link of an authenticated connection, and returns when that has ended.
func (s *Server) runLink(c *conn, key Key, protocol int) {
	link := &Link{
		key:     key,
		addr:    c.wire.RemoteAddr().String(),
		opened:  s.options.Opened,
		closed:  s.options.Closed,
		drained: s.options.Drained,
		event:   s.options.Event,
		stop:    c.shut,

		protocol: protocol,
	}
	if !c.expires.IsZero() {
		defer time.AfterFunc(time.Until(c.expires), c.shut).Stop()
	}
	link.run(c)
}

var (
	errNotAllowed = errors.New("key not allowed")
	errNoTunnel   = errors.New("key may not open a tunnel")
)

// authenticate does the handshake, asks Allow and greets. With an error comes
// the kind of event it is, and the key if it was proven.
func (s *Server) authenticate(a *applicant) (Key, Kind, error) {
	c := a.conn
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
		if !s.mayTunnel(key) {
			return key, RefusedKey, errNoTunnel
		}
		return key, 0, nil
	}
	if allow := s.options.AllowProtocol; allow != nil && !allow(key, a.protocol) {
		return key, BadALPN, errOutdated
	}
	if s.awaitSeat(a, key) && !s.options.Allow(key) { // it may have been revoked meanwhile
		return key, RefusedKey, errNotAllowed
	}
	if answer := s.seat(a, key); answer != greeting {
		_, _ = c.tls.Write([]byte{answer}) // it is closed in any case
		kind, err := refusalOf(answer)
		return key, kind, err
	}
	if _, err := c.tls.Write([]byte{greeting}); err != nil {
		return key, handshakeKind(err), err
	}
	return key, 0, c.wire.SetDeadline(time.Time{})
}

// forget is the end of a connection, whether or not it was ever proven.
func (s *Server) forget(a *applicant, key Key) {
	used := a.feed.hasFed() || a.tunnel
	a.shut()
	s.mu.Lock()
	defer s.unlock()
	delete(s.conns, a.wire)
	s.acceptor.Close(a.admitted, used, time.Now())
	if s.acceptor.LinksOf(key) == 0 {
		delete(s.rooms, key)
	}
}
