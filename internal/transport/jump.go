package transport

import (
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/fdlimit"
)

// The limits of a jump server; tunnel.go describes the protocol. Protected keys and the others each
// have these limits for themselves, so that clients cannot lock an operator out.
const (
	maxTunnels       = 512
	maxTunnelsPerKey = 256

	// tunnelGap spaces the tunnels to one target, after a burst. The target charges their
	// handshakes to the jump server's address, whose own links need the rest of that allowance.
	tunnelGap = 4 * admission.NetworkGap

	// tunnelGapPerKey spaces one key's tunnels to one target, which leaves turns for the other keys.
	// It is longer than what the target charges for a wasted handshake. Otherwise one key could keep
	// the jump server's address in debt there, and delay every link that the server makes itself.
	tunnelGapPerKey = (1 + admission.WastedTurns + 2) * admission.NetworkGap

	// tunnelWait is how long a tunnel may wait for its turn.
	tunnelWait = time.Second

	// tunnelCheckInterval is how long a tunnel may outlive its key's permission.
	tunnelCheckInterval = time.Second

	// tunnelConnectTimeout leaves the dialer the time to hear of a failure.
	tunnelConnectTimeout = handshakeTimeout / 2
)

func (c *conn) wantsTunnel() bool { return c.tls.ConnectionState().NegotiatedProtocol == tunnelVersion }

// serveTunnel is the life of a connection that has proven an allowed key and asks for a tunnel.
// The deadline of its handshake still applies.
func (s *Server) serveTunnel(c *conn, key Key) {
	t := &tunnel{conn: c, key: key, protected: s.options.Protected(key)}
	admitted := s.tunnels.add(t)
	defer s.tunnels.remove(t)
	requested, err := readTunnelRequest(c)
	if err != nil {
		return
	}
	var target net.Conn
	status := tunnelBusy
	if admitted {
		target, status = s.connectTunnel(t, requested)
	}
	_, err = c.tls.Write([]byte{byte(status)})
	if status != tunnelOpen {
		return
	}
	if err != nil || c.wire.SetDeadline(time.Time{}) != nil {
		c.shut() // the copies end at once
	}
	// The target closes its end if no handshake comes, or the dialer stops reading.
	var copying sync.WaitGroup
	relay := func(to io.Writer, from io.Reader) {
		_, _ = io.Copy(to, from) // the link in the tunnel notices every failure
		c.shut()
	}
	copying.Go(func() { relay(target, c) })
	copying.Go(func() { relay(c.tls, target) })
	for s.mayKeep(t) && sleep(c.wire.gone, tunnelCheckInterval) {
	}
	c.shut()
	_ = target.Close() // likewise
	copying.Wait()
}

// mayTunnel reports whether an allowed key may have a tunnel.
func (s *Server) mayTunnel(key Key) bool {
	return !s.options.Retired(key) && (s.options.MayTunnel == nil || s.options.MayTunnel(key))
}

// mayKeep reports whether a tunnel's key may still have it, and its delegation has not expired.
// The target cannot be left to check that, because the link in the tunnel may have another key.
func (s *Server) mayKeep(t *tunnel) bool {
	expired := !t.conn.expires.IsZero() && time.Now().After(t.conn.expires)
	return !expired && s.options.Allow(t.key) && s.mayTunnel(t.key)
}

// readTunnelRequest returns the requested address, of at most 255 bytes.
func readTunnelRequest(r io.Reader) (string, error) {
	var length [1]byte
	if _, err := io.ReadFull(r, length[:]); err != nil {
		return "", err
	}
	address := make([]byte, length[0])
	_, err := io.ReadFull(r, address)
	return string(address), err
}

func (s *Server) connectTunnel(t *tunnel, requested string) (net.Conn, tunnelStatus) {
	address, known := s.options.Tunnel(requested)
	if !known {
		return nil, tunnelUnknownTarget
	}
	wait, ok := s.tunnels.enter(time.Now(), t, address)
	if !ok || !sleep(t.conn.wire.gone, wait) {
		return nil, tunnelBusy
	}
	ctx, cancel := context.WithTimeout(s.closing, tunnelConnectTimeout)
	defer cancel()
	target, err := s.options.Identity.connectTCP(ctx, address)
	if err != nil {
		return nil, tunnelUnreachable
	}
	return target, tunnelOpen
}

type tunnel struct {
	conn      *conn
	key       Key
	protected bool
}

// tunnelQueue names the tunnels that share a rate limit.
type tunnelQueue struct {
	target    string
	protected bool
	key       Key // zero in the queue that all keys share
}

// tunnels counts those of a server. They are counted apart from its links, and never displace one.
type tunnels struct {
	files *fdlimit.Account // two for each tunnel, all borrowed

	mu             sync.Mutex
	open           []*tunnel                       // oldest first, at most 2*maxTunnels
	perKey, shared admission.Limiters[tunnelQueue] // those used lately; the server's rate of handshakes bounds their number
}

// add counts a tunnel, unless that would pass a limit.
func (ts *tunnels) add(t *tunnel) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ofClass, ofKey := 0, 0
	for _, other := range ts.open {
		if other.protected == t.protected {
			ofClass++
		}
		if other.key == t.key {
			ofKey++
		}
	}
	if ofClass >= maxTunnels || ofKey >= maxTunnelsPerKey || !ts.files.Use(2*len(ts.open)+2) {
		ts.files.Use(2 * len(ts.open))
		return false
	}
	ts.open = append(ts.open, t)
	return true
}

func (ts *tunnels) remove(t *tunnel) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.open = slices.DeleteFunc(ts.open, func(other *tunnel) bool { return other == t })
	ts.files.Use(2 * len(ts.open))
}

// shed closes the newest tunnels, until the process has the descriptors that it needs for something else.
func (ts *tunnels) shed() {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for !ts.files.Use(2 * len(ts.open)) {
		ts.open[len(ts.open)-1].conn.shut()
		ts.open = slices.Delete(ts.open, len(ts.open)-1, len(ts.open))
	}
}

// enter tells how long a tunnel must wait for its turn; false if that is too long.
func (ts *tunnels) enter(now time.Time, t *tunnel, target string) (wait time.Duration, ok bool) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	perKey, inAll := admission.Rate{Gap: tunnelGapPerKey, Burst: admission.HandshakeBurst}, admission.Rate{Gap: tunnelGap, Burst: admission.HandshakeBurst}
	own, ok := ts.perKey.Of(tunnelQueue{target, t.protected, t.key}, now, perKey).Enter(now, perKey, tunnelWait)
	if !ok {
		return 0, false
	}
	shared, ok := ts.shared.Of(tunnelQueue{target: target, protected: t.protected}, now, inAll).Enter(now, inAll, tunnelWait)
	return max(own, shared), ok
}
