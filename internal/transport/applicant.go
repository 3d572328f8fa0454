package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
)

// This file connects an admission.Acceptor to a server's sockets, goroutines and clock.

// LinkBytes is the memory that a server counts for each connection. An idle one needs a third of that.
const LinkBytes = 64 << 10

const (
	defaultMaxLinks = 4096

	// A server reserves file descriptors for so many connections, and borrows those of further ones.
	reservedUnproven = 16
	reservedLinks    = 32
)

// A dialer makes an admission.Claim with one of these ALPN names. They are never negotiated.
const (
	protectedClaim = "tagma/1+protected"
	returningClaim = "tagma/1+returning"
)

func claimOf(hello *tls.ClientHelloInfo) admission.Claim {
	switch {
	case slices.Contains(hello.SupportedProtos, protectedClaim):
		return admission.Protected
	case slices.Contains(hello.SupportedProtos, returningClaim):
		return admission.Returning
	}
	return admission.Newcomer
}

var (
	errCrowd      = errors.New("handshake rate limit exceeded")
	errAtCapacity = errors.New("the node has no memory or file descriptors left for more connections")
	errOverloaded = errors.New("the node has no CPU time left for more clients")
)

// applicant is an accepted connection.
type applicant struct {
	*conn
	admitted   *admission.Conn[*applicant] // the server's mutex guards its contents
	decided    chan struct{}               // closed when it stops waiting for its turn
	overloaded bool                        // it got no turn while the server paused between handshakes
	tunnel     bool
	protocol   int // that its hello has stated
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

// unlock sets the timer for the next handshake that waits, and releases s.mu.
func (s *Server) unlock() {
	defer s.mu.Unlock()
	at, waiting := s.acceptor.NextTurn()
	switch {
	case waiting && s.nextTurn == nil:
		s.nextTurn = time.AfterFunc(time.Until(at), s.dispatch)
	case waiting:
		s.nextTurn.Reset(time.Until(at))
	case s.nextTurn != nil:
		s.nextTurn.Stop()
	}
}

func (s *Server) dispatch() {
	s.mu.Lock()
	defer s.unlock()
	s.acceptor.Dispatch(time.Now())
}

// greet is called when a client's hello is here, and nothing has been paid for it. It returns when
// the handshake may begin. For an error TLS sends an alert, which tells the dialer that the server is busy.
func (s *Server) greet(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if wantsOtherKey(hello.SupportedProtos, s.options.Identity.key) {
		_, _ = hello.Conn.Write(otherKeyAlert) // it is closed in any case
		return nil, errWantsOtherKey
	}
	s.mu.Lock()
	a := s.conns[hello.Conn.(*socket)]
	a.protocol = statedProtocol(hello.SupportedProtos)
	queued := s.acceptor.Hello(a.admitted, claimOf(hello), time.Now())
	waits := !a.isDecided()
	s.unlock()
	if !queued {
		return nil, errCrowd
	}
	left := waits && a.awaitTurn()
	runtime.Gosched() // the next newcomer's turn comes only when this one has waited for the CPU like any link
	s.mu.Lock()
	verdict := s.acceptor.Begin(a.admitted, left, time.Now())
	s.unlock()
	if verdict != admission.Admitted {
		a.overloaded = verdict == admission.Overloaded
		return nil, errCrowd
	}
	if err := a.wire.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil { // the wait does not count
		return nil, err
	}
	if slices.Contains(hello.SupportedProtos, delegationOffer) {
		return s.delegated, nil
	}
	return nil, nil
}

func (a *applicant) isDecided() bool {
	select {
	case <-a.decided:
		return true
	default:
		return false
	}
}

// awaitTurn returns when the connection has waited long enough, and reports whether its dialer has given up.
func (a *applicant) awaitTurn() (left bool) {
	patience := time.NewTimer(admission.HandshakeWait)
	defer patience.Stop()
	select {
	case <-a.decided:
	case <-a.wire.gone:
	case <-patience.C:
	}
	return a.wire.raw != nil && a.wire.raw.peerLeft()
}

// awaitSeat keeps a connection that has proven its key waiting while the server is overloaded, and reports whether it has waited.
func (s *Server) awaitSeat(a *applicant, key Key) (waited bool) {
	for until := time.Now().Add(admission.HandshakeWait); time.Now().Before(until); waited = true {
		s.mu.Lock()
		postponed := s.acceptor.Postpones(a.admitted, key)
		s.mu.Unlock()
		if !postponed || !sleep(a.wire.gone, admission.Tick) {
			break
		}
	}
	return waited
}

// seat counts a connection that has proven its key, and closes another if that makes too many.
// It returns greeting, or a refusal if the connection itself is the one too many.
func (s *Server) seat(a *applicant, key Key) (answer byte) {
	s.mu.Lock()
	verdict, evicted := s.acceptor.Seat(a.admitted, key, time.Now())
	if verdict == admission.Admitted {
		if s.rooms[key] == nil {
			s.rooms[key] = new(room)
		}
		a.queue.share(s.rooms[key])
	}
	s.unlockAndEvict(evicted)
	return [...]byte{admission.Admitted: greeting, admission.AtCapacity: refusal, admission.Overloaded: overloadRefusal}[verdict]
}

// unlockAndEvict closes connections that the acceptor no longer counts, once it has released s.mu.
func (s *Server) unlockAndEvict(evicted []*admission.Conn[*applicant]) {
	events := make([]Event, len(evicted))
	for i, c := range evicted {
		kind, reason := TooManyConnections, "too many unauthenticated connections; closing one from the busiest address"
		if c.Phase() == admission.Proven {
			kind, reason = AtCapacity, "short of memory or file descriptors; closing a connection of a key that has more than its share"
		} else if c.Phase() == admission.Silent {
			c.Socket.wire.sayBusy()
		}
		events[i] = newEvent(kind, c.Key(), c.Socket.wire.RemoteAddr().String(), reason)
	}
	s.unlock()
	for i, c := range evicted {
		c.Socket.shut()
		s.options.Event(events[i])
	}
}

// shed gives back the descriptors that the process needs for something else.
func (s *Server) shed() {
	s.mu.Lock()
	if s.closing.Err() != nil {
		s.mu.Unlock()
		return
	}
	s.running.Add(1) // Close waits for the events (T6)
	defer s.running.Done()
	s.unlockAndEvict(s.acceptor.Shed(time.Now()))
}

// Load is how full a server is, and whom it has turned away since it started.
type Load struct {
	Links    int // connections that have proven an allowed key
	MaxLinks int // ServerOptions.MaxLinks; the limit on open files may allow fewer
	Waiting  int // connections whose handshake has not begun because of the rate limit, or of ServerOptions.Delay

	Refused    uint64 // connections of allowed keys for which there was no room
	Overloaded uint64 // connections that were refused, or got no handshake, because of ServerOptions.Delay
	Displaced  uint64 // links that were closed to make room
	TurnedAway uint64 // connections that waited for a handshake and got none; their keys are unknown
}

// Load returns the server's counters. Any goroutine may call it, except from Protected and Retired.
func (s *Server) Load() Load {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Load(s.acceptor.Occupancy())
}
