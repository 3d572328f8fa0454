package transport

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/fdlimit"
	"github.com/tagma-db/tagma/internal/base/sockets"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// hidden is an address that no dialer can connect to. It fails without a name lookup.
const hidden = "127.0.0.1:65536"

// serveJump starts a server whose tunnels lead from the address hidden to a target.
func (p *party) serveJump(target string, allowed ...*party) *Server {
	o := p.serverOptions(allowed...)
	o.Tunnel = func(address string) (string, bool) { return target, address == hidden }
	s, err := Serve(o)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = s.Close() })
	return s
}

func (p *party) dialThrough(address string, want Key, jumps ...string) *Link {
	o := p.dialOptions(address, want)
	o.Identity = p.id.Through(jumps...)
	l := Dial(o)
	p.t.Cleanup(l.Close)
	return l
}

func TestTunnelCarriesALinkThatTheJumpServerCannotRead(t *testing.T) {
	client, jump, target := newParty(t, 1), newParty(t, 2), newParty(t, 3)
	server := jump.serveJump(target.serve(client).Addr().String(), client)
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = closed.Close()
	link := client.dialThrough(hidden, target.id.Key(), closed.Addr().String(), server.Addr().String())
	next(t, client.up)
	accepted := next(t, target.up)
	if accepted.Key() != client.id.Key() {
		t.Fatal("the target does not see the client's key")
	}
	frame := bytes.Repeat([]byte("long frame"), 100_000)
	link.Send(frame)
	accepted.Send(frame)
	if !bytes.Equal(target.receive(1)[0].Frame, frame) || !bytes.Equal(client.receive(1)[0].Frame, frame) {
		t.Error("a frame has changed in the tunnel")
	}
	if len(jump.up) > 0 {
		t.Error("the jump server has made a link of the tunnel")
	}
	_ = server.Close()
	next(t, client.down)
	next(t, target.down)
	if open := len(server.tunnels.open); open != 0 {
		t.Errorf("%d tunnels are left after Close", open)
	}
}

func TestTunnelPinsTheTargetsKey(t *testing.T) {
	client, jump, impostor := newParty(t, 1), newParty(t, 2), newParty(t, 3)
	server := jump.serveJump(impostor.serve(client).Addr().String(), client)
	client.dialThrough(hidden, newParty(t, 4).id.Key(), server.Addr().String())
	client.expectEvent(RefusedKey)
}

func TestLinkToAnyKeyTakesNoTunnel(t *testing.T) {
	client, jump, impostor := newParty(t, 1), newParty(t, 2), newParty(t, 3)
	o := client.dialOptions(hidden, Key{})
	o.AnyKey, o.Identity = true, client.id.Through(jump.serveJump(impostor.serve(client).Addr().String(), client).Addr().String())
	defer Dial(o).Close()
	client.expectEvent(Unreachable)
}

func TestTunnelNeedsNoSignatureOfADelegatingKey(t *testing.T) {
	operator, jump, target := newParty(t, 1), newParty(t, 2), newParty(t, 3)
	serve := func(o ServerOptions) string {
		o.MayDelegate = o.Allow
		s, err := Serve(o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		return s.Addr().String()
	}
	address, options := serve(target.serverOptions(operator)), jump.serverOptions(operator)
	options.Tunnel = func(string) (string, bool) { return address, true }
	d := auth.Delegate(auth.NewSigner(privateKey(1)), wire.Digest{}, auth.NewSigner(privateKey(9)).Public(), time.Now().Add(time.Hour).UnixMilli())
	id, err := NewDelegatingIdentity(privateKey(1), func(wire.Digest, bool) (ed25519.PrivateKey, *auth.Delegation, error) {
		return privateKey(9), d, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	withoutDelegations := jump.serveJump(address, operator).Addr().String()
	if _, err := id.openTunnel(t.Context(), withoutDelegations, hidden); !errors.Is(err, errNoDelegations) {
		t.Errorf("a jump server that wants the key's own signature got %v", err)
	}
	operator.id = id
	operator.dialThrough(hidden, target.id.Key(), serve(options))
	if next(t, target.up).Key() != id.Key() {
		t.Error("the link does not have the operator's key")
	}
}

func TestReachableServerNeedsNoTunnel(t *testing.T) {
	client, target := newParty(t, 1), newParty(t, 3)
	client.dialThrough(target.serve(client).Addr().String(), target.id.Key(), hidden)
	next(t, client.up)
}

// pipeNetwork has listeners in memory, by address. A dial waits until its listener accepts it.
type pipeNetwork map[string]*pipes

func (n pipeNetwork) Listen(address string) (net.Listener, error) { return n[address], nil }

func (n pipeNetwork) Dial(ctx context.Context, _ [32]byte, address string) (net.Conn, error) {
	return n[address].dial(ctx, address)
}

// A firewall that drops packets lets the direct attempt hang until its deadline.
func TestOpenTunnelEndsTheDirectAttempt(t *testing.T) {
	const jumpAddress, silent, behindJump = "127.201.0.1:7400", "127.201.0.2:7400", "127.201.0.3:7400"
	bubble(t, func(t *testing.T, client, jump *party, listener *pipes) {
		target, network := newParty(t, 3), pipeNetwork{jumpAddress: listener, silent: newPipes(), behindJump: newPipes()}
		defer sockets.Mount(netip.MustParsePrefix("127.201.0.0/24"), network)()
		o := jump.serverOptions(client)
		o.Tunnel = func(address string) (string, bool) { return behindJump, address == silent }
		for _, s := range []*Server{serve(o, listener), serve(target.serverOptions(client), network[behindJump])} {
			t.Cleanup(func() { _ = s.Close() })
		}
		ctx, cancel := context.WithTimeout(t.Context(), handshakeTimeout)
		defer cancel()
		began := time.Now()
		conn, err := client.id.Through(jumpAddress).connect(ctx, silent)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		if took := time.Since(began); took != directHeadStart {
			t.Errorf("the connection took %v, want %v", took, directHeadStart)
		}
	})
}

func TestTunnelRefusals(t *testing.T) {
	client, stranger, jump, target := newParty(t, 1), newParty(t, 4), newParty(t, 2), newParty(t, 3)
	address := target.serve(client, stranger).Addr().String()
	working := jump.serveJump(address, client).Addr().String()
	for _, c := range []struct {
		who                *party
		jump, target, want string
	}{
		{stranger, working, hidden, ""}, // the connection is closed or reset,
		{client, working, address, "knows no node"},
		{client, working, strings.Repeat("x", 256), "too long"},
		{client, jump.serveJump(hidden, client).Addr().String(), hidden, "cannot connect to it either"},
		{client, jump.serve(client).Addr().String(), hidden, "has no tunnels"},
	} {
		_, err := c.who.id.openTunnel(t.Context(), c.jump, c.target)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
	if len(target.up)+len(target.events) > 0 {
		t.Error("a refused tunnel has reached the target")
	}
	if _, err := client.id.Through(working).connect(t.Context(), "127.0.0.1:65537"); !errors.Is(err, tunnelUnknownTarget) || !strings.Contains(err.Error(), "directly: ") {
		t.Errorf("the error does not have both causes: %v", err)
	}
}

func TestClientsCannotTakeAnOperatorsTunnels(t *testing.T) {
	limit := 1 << 20
	budget := fdlimit.NewBudget(func() int { return limit })
	ts := new(tunnels)
	ts.files = budget.Account(ts.shed)
	fill := func(key byte, protected bool) (added int) {
		for {
			near, far := net.Pipe()
			defer func() { _ = far.Close() }()
			c := &conn{wire: newSocket(near), feed: feed{inbox: NewInbox(0)}}
			c.queue.init()
			if !ts.add(&tunnel{c, Key{key}, protected}) {
				return added
			}
			added++
		}
	}
	if got, want := [4]int{fill(1, false), fill(2, false), fill(3, false), fill(4, true)}, [4]int{256, 256, 0, 256}; got != want {
		t.Errorf("three clients and an operator got %v tunnels, want %v", got, want)
	}
	now, opened := time.Now(), 0
	for ; opened < 1000; opened++ {
		if _, ok := ts.enter(now, &tunnel{key: Key{byte(1 + opened%8)}}, "a"); !ok {
			break
		}
	}
	if wait, ok := ts.enter(now, &tunnel{key: Key{9}, protected: true}, "a"); opened > admission.HandshakeBurst+10 || wait > 0 || !ok {
		t.Errorf("clients opened %d tunnels at once, and the operator waits %v, %v", opened, wait, ok)
	}
	limit = 1024
	defer budget.Hold(1)()
	if open := len(ts.open); open != budget.Unreserved()/2 {
		t.Errorf("%d tunnels are open with %d descriptors to borrow", open, budget.Unreserved())
	}
}

// One key asks for tunnels as fast as it can, and wastes the handshake in each.
func TestOneKeysTunnelsDelayNobodyElseForLong(t *testing.T) {
	now, perNetwork := time.Now(), admission.Rate{Gap: admission.NetworkGap, Burst: admission.HandshakeBurst}
	ts, atTarget := new(tunnels), new(admission.Limiter)
	setDebt(atTarget, admission.MaxHandshakeDebt)
	for end := now.Add(time.Minute); now.Before(end); now = now.Add(10 * time.Millisecond) {
		if _, ok := ts.enter(now, &tunnel{key: Key{1}}, "a"); ok {
			atTarget.Charge(now, perNetwork, 1+admission.WastedTurns, admission.MaxHandshakeDebt)
		}
	}
	if !atTarget.Open(now) {
		t.Error("the jump server's own link must wait")
	}
	if wait, ok := ts.enter(now, &tunnel{key: Key{2}}, "a"); wait > 0 || !ok {
		t.Errorf("another client's tunnel waits %v, %v", wait, ok)
	}
	for i := range 200 {
		ts.enter(now.Add(time.Duration(i)*time.Minute), &tunnel{key: Key{byte(i)}}, "b")
	}
	if kept := ts.perKey.Len(); kept > 4 {
		t.Errorf("%d gates are kept for one key at a time", kept)
	}
}

// serveIdleJump starts a jump server whose target never reads, writes or closes a connection.
func serveIdleJump(t *testing.T, allow, protected func(Key) bool) *Server {
	listen := func() net.Listener {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = listener.Close() })
		return listener
	}
	target, o := listen(), newParty(t, 2).serverOptions()
	o.Allow, o.Protected = allow, protected
	o.Tunnel = func(string) (string, bool) { return target.Addr().String(), true }
	server := serveWithin(fdlimit.NewBudget(func() int { return 1 << 20 }), o, listen())
	t.Cleanup(func() { _ = server.Close() })
	return server
}

func everyKey(Key) bool { return true }

// readTunnel opens a tunnel, calls opened, and returns the error of a read that waits for at most timeout.
func readTunnel(t *testing.T, server *Server, timeout time.Duration, opened func()) error {
	conn, err := newParty(t, 1).id.openTunnel(t.Context(), server.Addr().String(), hidden)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	opened()
	if err = conn.SetReadDeadline(time.Now().Add(timeout)); err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	return err
}

func TestTunnelEndsWhenItsKeyIsRevoked(t *testing.T) {
	t.Parallel()
	var revoked atomic.Bool
	server := serveIdleJump(t, func(Key) bool { return !revoked.Load() }, nil)
	if err := readTunnel(t, server, patience, func() { revoked.Store(true) }); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the tunnel is still open: %v", err)
	}
}

func TestAllowedKeyMayLackTunnels(t *testing.T) {
	client, jump, target := newParty(t, 1), newParty(t, 2), newParty(t, 3)
	address := target.serve(client).Addr().String()
	for name, deny := range map[string]func(*ServerOptions){
		"Retired":   func(o *ServerOptions) { o.Retired = everyKey },
		"MayTunnel": func(o *ServerOptions) { o.MayTunnel = func(Key) bool { return false } },
	} {
		o := jump.serverOptions(client)
		o.Tunnel = func(string) (string, bool) { return address, true }
		deny(&o)
		server, err := Serve(o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = server.Close() })
		if conn, err := client.id.openTunnel(t.Context(), server.Addr().String(), hidden); err == nil {
			t.Errorf("%s does not prevent a tunnel", name)
			_ = conn.Close()
		}
		if server.mayKeep(&tunnel{conn: new(conn), key: client.id.Key()}) {
			t.Errorf("%s does not end an open tunnel", name)
		}
	}
}

func TestTunnelOutlivesTheDeadlineOfItsHandshake(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	if err := readTunnel(t, serveIdleJump(t, everyKey, nil), handshakeTimeout+time.Second, func() {}); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("an idle tunnel has ended with %v", err)
	}
}

func TestFullJumpServerRefusesClientsButNotOperators(t *testing.T) {
	client, operator := newParty(t, 1), newParty(t, 3)
	server := serveIdleJump(t, everyKey, func(key Key) bool { return key == operator.id.Key() })
	for i := range maxTunnels {
		server.tunnels.add(&tunnel{key: Key{byte(i)}})
	}
	if _, err := client.id.openTunnel(t.Context(), server.Addr().String(), hidden); !errors.Is(err, tunnelBusy) {
		t.Errorf("a client got %v", err)
	}
	conn, err := operator.id.openTunnel(t.Context(), server.Addr().String(), hidden)
	if err != nil {
		t.Fatalf("an operator got %v", err)
	}
	_ = conn.Close()
}

func TestTunnelEndsWithItsDelegation(t *testing.T) {
	s := &Server{options: ServerOptions{Allow: everyKey, Retired: orNone(nil)}}
	for expires, want := range map[time.Time]bool{{}: true, time.Now().Add(time.Hour): true, time.Now().Add(-time.Second): false} {
		if got := s.mayKeep(&tunnel{conn: &conn{expires: expires}}); got != want {
			t.Errorf("a tunnel that expires at %v may be kept: %t", expires, got)
		}
	}
}

func FuzzTunnelRequest(f *testing.F) {
	f.Add([]byte("\x06a:7400rest"))
	f.Add([]byte("\xffshort"))
	f.Fuzz(func(t *testing.T, input []byte) {
		allocs.Decoder(t, allocs.Limit{Fixed: 1 << 10}, input, func(b []byte) { _, _ = readTunnelRequest(bytes.NewReader(b)) })
		address, err := readTunnelRequest(bytes.NewReader(input))
		if err != nil {
			return
		}
		var sent bytes.Buffer
		_ = requestTunnel(struct {
			io.Reader
			io.Writer
		}{strings.NewReader(""), &sent}, address) // nobody answers
		if !bytes.HasPrefix(input, sent.Bytes()) || sent.Len() != 1+len(address) {
			t.Errorf("%q is read as %q, which is sent as %q", input, address, &sent)
		}
	})
}
