package transport

import (
	"crypto/tls"
	"net"
	"net/netip"
	"slices"
	"time"
)

// protectedClaim is an ALPN name that is never negotiated. With it a dialer claims a protected key,
// and may wait in a second set of queues if that is sooner. An older server ignores it.
const protectedClaim = "tagma/1+protected"

// phase is how far an accepted connection has come. One of an earlier phase has cost the server less.
type phase uint8

const (
	silent  phase = iota // its hello has not arrived
	waiting              // for its turn
	begun                // its handshake
)

// applicant is an accepted connection until it has proven its key.
type applicant struct {
	*conn
	neighbours *int // the applicants of its network, including itself

	// The server's mutex guards these, and only the connection's goroutine writes them.
	phase  phase
	queues *handshakes // nil while it is silent
	turn   *turn       // likewise

	overloaded bool // it got no turn while the server paused between handshakes
}

// applicants are the unproven connections of a server. The server's mutex guards them.
type applicants struct {
	list      []*applicant // oldest first
	bySocket  map[*socket]*applicant
	byNetwork map[netip.Prefix]*int // how many there are of each network that has some
}

func (as *applicants) add(c *conn) *applicant {
	if as.bySocket == nil {
		as.bySocket, as.byNetwork = map[*socket]*applicant{}, map[netip.Prefix]*int{}
	}
	if as.byNetwork[c.wire.from] == nil {
		as.byNetwork[c.wire.from] = new(int)
	}
	a := &applicant{conn: c, neighbours: as.byNetwork[c.wire.from]}
	*a.neighbours++
	as.list, as.bySocket[c.wire] = append(as.list, a), a
	return a
}

// remove forgets a connection, if it is there.
func (as *applicants) remove(c *conn) {
	a := as.bySocket[c.wire]
	if a == nil {
		return
	}
	delete(as.bySocket, c.wire)
	at := slices.Index(as.list, a)
	as.list = slices.Delete(as.list, at, at+1)
	if *a.neighbours--; *a.neighbours == 0 {
		delete(as.byNetwork, c.wire.from)
	}
}

// crowding returns the applicant that loses its place, which is of the network that has the most.
// That is its oldest silent one, or else its newest that waits, so that work which has begun is
// finished. The newest spare applicants had no time to say anything, and are left out unless they have.
func (as *applicants) crowding(spare int) *applicant {
	worst := as.list[0]
	for i, a := range as.list {
		switch {
		case a.phase == silent && i >= len(as.list)-spare:
		case *a.neighbours != *worst.neighbours:
			if *a.neighbours > *worst.neighbours {
				worst = a
			}
		case a.phase < worst.phase || a.phase == waiting && worst.phase == waiting:
			worst = a
		}
	}
	return worst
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

// greet is called when a client's hello is here, and nothing has been paid for it. It returns when
// the handshake may begin. For an error TLS sends an alert, which tells the dialer that the server is busy.
func (s *Server) greet(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if wantsOtherKey(hello.SupportedProtos, s.options.Identity.key) {
		_, _ = hello.Conn.Write(otherKeyAlert) // it is closed in any case
		return nil, errWantsOtherKey
	}
	a := s.enqueue(hello.Conn.(*socket), slices.Contains(hello.SupportedProtos, protectedClaim))
	if a == nil {
		return nil, errCrowd
	}
	if a.turn.waited {
		patience := time.NewTimer(greetWait)
		select {
		case <-a.turn.decided:
		case <-a.wire.gone:
		case <-patience.C:
		}
		patience.Stop()
	}
	if !s.begin(a) {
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

// enqueue has a connection wait for its turn. It returns nil if the connection has lost its place, or gets none.
func (s *Server) enqueue(wire *socket, claimsProtection bool) *applicant {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.unproven.bySocket[wire]
	if a == nil {
		return nil
	}
	if a.queues = s.handshakes; claimsProtection && s.reserve.delay(wire.from) < s.handshakes.delay(wire.from) {
		a.queues = s.reserve
	}
	if a.overloaded = a.queues.hopeless(wire.from); a.overloaded {
		s.load.Overloaded++
		return nil
	}
	a.phase, a.turn = waiting, a.queues.join(wire.from)
	return a
}

// begin ends the wait of a connection, and reports whether its handshake may begin.
func (s *Server) begin(a *applicant) bool {
	// A client that gave up waiting gets no handshake, and is not charged. Its debt would
	// make the next ones give up too, for as long as they keep coming.
	left := a.turn.waited && a.wire.raw != nil && a.wire.raw.peerLeft()
	s.mu.Lock()
	defer s.mu.Unlock()
	granted := a.queues.withdraw(a.turn)
	if granted && !left && s.unproven.bySocket[a.wire] != nil {
		a.phase = begun
		return true
	}
	if granted {
		a.queues.settle(a.turn, true)
	}
	if a.overloaded = s.handshakePause() > 0; a.overloaded {
		s.load.Overloaded++
	} else {
		s.load.TurnedAway++
	}
	return false
}

// settle ends the turn of a connection whose handshake has begun, and reports whether it was
// refunded. linked says that the connection has become a link of that key.
func (s *Server) settle(a *applicant, key Key, linked bool) (refunded bool) {
	if linked && !s.options.Retired(key) {
		s.mu.Lock()
		refunded = s.allowances.take(origin{key, a.wire.from}, time.Now())
		s.mu.Unlock()
	}
	a.queues.settle(a.turn, refunded)
	return refunded
}
