package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/sockets"
)

// A process may reach only one server of a cluster, as through `kubectl port-forward` or an SSH
// forward, and yet need links to all of them. A tunnel gives it those, as SSH's ProxyJump does:
//
//  1. The dialer tries the target's address. If that fails, or takes directHeadStart, it also
//     connects to a jump server, with the ALPN name tunnelVersion, and proves its key.
//  2. It sends the target's address: one byte of length, and the text.
//  3. The jump server checks that the key may have tunnels and that the address is one of its cluster,
//     connects to it, and answers with one tunnelStatus.
//  4. It then copies bytes both ways. Through them the dialer makes an ordinary link to the target.
//
// The link has its own TLS session, which pins the target's key. The jump server can therefore
// cut or delay it, but can neither read nor change it, and the dialer need not know that server's key.
//
// For example, a client that reaches only 127.0.0.1:7400 dials node-2.internal:7400. The name does
// not resolve, so it asks 127.0.0.1:7400 for that address, and gets a link to node 2.

// tunnelVersion is the ALPN name of a connection to a jump server. Servers without tunnels refuse it.
const tunnelVersion = "tagma/tunnel"

// directHeadStart is how long a direct connection may take before a tunnel is tried too, as in RFC 8305.
const directHeadStart = 250 * time.Millisecond

// tunnelStatus is a jump server's answer.
type tunnelStatus byte

const (
	tunnelOpen tunnelStatus = iota + 1
	tunnelUnknownTarget
	tunnelBusy
	tunnelUnreachable
)

func (s tunnelStatus) Error() string {
	switch s {
	case tunnelUnknownTarget:
		return "that node knows no node at this address"
	case tunnelBusy:
		return "that node has reached its limit of tunnels"
	case tunnelUnreachable:
		return "that node cannot connect to it either"
	}
	return "unknown answer to the request for a tunnel"
}

// Through returns the same identity for links that use tunnels. If such a link cannot connect to
// its address, it asks the servers at the jump addresses to connect it, and uses the first that does.
// Links with DialOptions.AnyKey never do so.
func (id *Identity) Through(jumps ...string) *Identity {
	through := *id
	through.jumps = slices.Clone(jumps)
	return &through
}

// connect makes the connection under a link.
func (id *Identity) connect(ctx context.Context, address string) (net.Conn, error) {
	if len(id.jumps) == 0 || slices.Contains(id.jumps, address) {
		return id.connectTCP(ctx, address)
	}
	type attempt struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	directEnded, tunnelled := make(chan struct{}), make(chan attempt)
	go func() {
		sleep(directEnded, directHeadStart)
		conn, err := id.connectThroughJumps(ctx, address)
		if err == nil {
			cancel()
		}
		tunnelled <- attempt{conn, err}
	}()
	direct, err := id.connectTCP(ctx, address)
	if err == nil {
		cancel()
	}
	close(directEnded)
	tunnel := <-tunnelled
	switch {
	case err != nil && tunnel.err != nil:
		return nil, fmt.Errorf("%w; directly: %w", tunnel.err, err)
	case err != nil:
		return tunnel.conn, nil
	case tunnel.err == nil:
		_ = tunnel.conn.Close() // both have succeeded at once, and nothing was sent through it
	}
	return direct, nil
}

func (id *Identity) connectTCP(ctx context.Context, address string) (net.Conn, error) {
	return sockets.For(address).Dial(ctx, id.key, address)
}

// connectThroughJumps tries the jump servers in order. Each gets an equal share of the time that
// is left, so that a silent one does not hide the next.
func (id *Identity) connectThroughJumps(ctx context.Context, target string) (conn net.Conn, err error) {
	for i, jump := range id.jumps {
		share := handshakeTimeout
		if deadline, ok := ctx.Deadline(); ok {
			share = time.Until(deadline) / time.Duration(len(id.jumps)-i)
		}
		attempt, cancel := context.WithTimeout(ctx, share)
		conn, err = id.openTunnel(attempt, jump, target)
		cancel()
		if err == nil {
			return conn, nil
		}
		err = fmt.Errorf("through %s: %w", jump, err)
	}
	return nil, err
}

func (id *Identity) openTunnel(ctx context.Context, jump, target string) (net.Conn, error) {
	if len(target) > math.MaxUint8 {
		return nil, errors.New("the address is too long for a tunnel")
	}
	tcp, err := id.connectTCP(ctx, jump)
	if err != nil {
		return nil, err
	}
	config := id.config()
	config.NextProtos, config.InsecureSkipVerify, config.VerifyConnection = []string{tunnelVersion}, true, verifyAnyKey
	if id.delegations != nil {
		id.offerDelegation(config, true) // no search: only the temporary key of a cluster in use is offered
	}
	conn := tunnelConn{tls.Client(tcp, config)}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // ends requestTunnel, whose error is then replaced
	err = requestTunnel(conn, target)
	if !stop() {
		return nil, ctx.Err()
	} else if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

func requestTunnel(conn io.ReadWriter, target string) error {
	var status [1]byte
	_, err := conn.Write(append([]byte{byte(len(target))}, target...))
	if err == nil {
		_, err = io.ReadFull(conn, status[:])
	}
	switch {
	case err != nil && handshakeKind(err) == BadALPN:
		return errors.New("that server has no tunnels")
	case err != nil:
		return err
	case tunnelStatus(status[0]) != tunnelOpen:
		return tunnelStatus(status[0])
	}
	return nil
}

// tunnelConn is the dialer's end of a tunnel.
type tunnelConn struct{ *tls.Conn }

// Close leaves out TLS's closing message, which could block on a server that does not read.
func (c tunnelConn) Close() error { return c.NetConn().Close() }
