package gateway

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/tagma-db/tagma/gateway/internal/footprint"
	"github.com/tagma-db/tagma/kv"
)

// connection is a client's connection, with its part of the budget.
type connection struct {
	net.Conn
	rest     io.Reader // includes the bytes that were read to detect the protocol
	table    *connectionTable
	host     string
	memory   reservation
	buffered reservation  // its part of budget.buffered
	streams  *streamMeter // nil for HTTP/1
	inHeader atomic.Bool  // what HTTP/1 reads next belongs to a header
	header   reservation  // of the present HTTP/1 request
	lastRead atomic.Int64 // in ticks of the table
	calls    atomic.Int32 // that have arrived and are not answered, such as watches
	uploads  uploads
	certName string // common name of the verified client certificate
}

// Read implements net.Conn.
func (c *connection) Read(p []byte) (int, error) {
	n, err := c.rest.Read(p)
	if c.streams != nil {
		c.streams.received(p[:n])
		return n, err
	}
	if c.inHeader.Load() && !c.admitHeader(p[:n]) {
		return 0, net.ErrClosed
	}
	c.lastRead.Store(c.table.ticks.Load())
	return n, err
}

// admitHeader reserves a part of a header before it is parsed. If a long header finds no
// room, it refuses the request and closes the connection.
func (c *connection) admitHeader(part []byte) bool {
	const short = 2 * connectionBytes // admitHTTP decides on these, and health checks always pass
	bytes := footprint.HeaderText(part)
	if c.header.size()+int64(bytes) <= short {
		c.header.add(int64(bytes))
		return true
	} else if c.header.Reserve(bytes) == nil {
		return true
	}
	if c.SetWriteDeadline(time.Now().Add(prefaceTime)) == nil {
		_ = memoryLimit.writeRefusal(c) // the client may have left
	}
	_ = c.Close() // likewise
	return false
}

// meterHeaders is an http.Server's ConnState. A header counts from its first byte until its request is answered.
func meterHeaders(conn net.Conn, state http.ConnState) {
	c := conn.(*connection)
	waiting := state == http.StateNew || state == http.StateIdle
	if waiting {
		c.header.add(-c.header.size())
	}
	c.inHeader.Store(waiting)
}

// useHTTP2 prepares the connection for gRPC. It buffers the reads in gRPC's place, so that
// the streamMeter sees each frame just when gRPC handles it.
func (c *connection) useHTTP2() {
	c.streams, c.rest = newStreamMeter(&c.memory, &c.buffered), bufio.NewReaderSize(pacedReader{c, c.rest}, 32<<10)
}

// pacedReader applies backpressure to an HTTP/2 connection that is over its limit.
type pacedReader struct {
	c    *connection
	from io.Reader
}

// Read implements io.Reader.
func (r pacedReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if n > 0 && r.c.overLimit() {
		r.c.pushBack()
	}
	r.c.lastRead.Store(r.c.table.ticks.Load())
	return n, err
}

// Write implements net.Conn.
func (c *connection) Write(p []byte) (int, error) {
	if c.streams != nil {
		c.streams.sent(p)
	}
	return c.Conn.Write(p)
}

// Close implements net.Conn.
func (c *connection) Close() error {
	c.table.mu.Lock()
	c.table.remove(c)
	c.table.mu.Unlock()
	return c.Conn.Close()
}

func (c *connection) beginCall() { c.calls.Add(1) }

func (c *connection) endCall() {
	c.lastRead.Store(c.table.ticks.Load())
	c.calls.Add(-1)
}

// idle reports whether closing the connection would interrupt nothing. A request that stalls half way does not count.
func (c *connection) idle() bool {
	return c.calls.Load() == 0 && c.table.ticks.Load()-c.lastRead.Load() >= idleTicks
}

// hasRoomToWatch reports whether a call that never ends by itself may take more bytes. Such calls stop short of an
// overload. That would not pass, so the gateway would close connections, whose clients would come back and renew it.
func (c *connection) hasRoomToWatch(bytes int64) bool {
	b := c.table.budget
	return b.used.Load()+bytes <= b.limit/16*7 || c.host == inProcess || c.withinShare(bytes)
}

// admitWatch is hasRoomToWatch with a refusal.
func (c *connection) admitWatch(bytes int64) error {
	if !c.hasRoomToWatch(bytes) {
		return c.refuse()
	}
	return nil
}

// overLimit reports whether the connection may take no more memory. Those with less than an
// equal share may go on for longer, so that one client cannot have all others refused.
func (c *connection) overLimit() bool {
	b := c.table.budget
	return b.overloaded() && (b.critical() || c.overShare())
}

// overShare is false for the connection of the JSON calls, which were admitted on their own connections.
func (c *connection) overShare() bool { return c.host != inProcess && c.memory.size() > c.share() }

func (c *connection) withinShare(more int64) bool { return c.memory.size()+more <= c.share() }

func (c *connection) share() int64 {
	return c.table.budget.limit / 2 / int64(max(c.table.connections(), 1))
}

// fits reports whether an admitted call may take more bytes: up to three quarters of the
// budget, and an eighth more if its connection stays within its share.
func (c *connection) fits(bytes int64) bool {
	b := c.table.budget
	used := b.used.Load() + bytes
	return used <= b.limit/4*3 || used <= b.limit/8*7 && c.withinShare(bytes)
}

// refuse counts a refusal for lack of memory, and returns its error.
func (c *connection) refuse() error {
	c.table.refuse(memoryLimit)
	return errNoMemory
}

// readPause slows the reading of a connection that outruns the refusal of its calls.
const readPause = 10 * time.Millisecond

// pushBack answers bytes that have arrived over the limit.
func (c *connection) pushBack() {
	if c.uploads.abortNewest(); c.table.budget.critical() && c.overShare() {
		<-time.After(readPause)
	}
}

// hostOf returns the IP address of a call's client.
func hostOf(ctx context.Context) string {
	c := connectionOf(ctx)
	if c == nil {
		return ""
	}
	if chain := metadata.ValueFromIncomingContext(ctx, "x-forwarded-for"); c.host == inProcess && len(chain) > 0 {
		last := chain[len(chain)-1] // the JSON handler appends the address that it sees
		return last[strings.LastIndexByte(last, ' ')+1:]
	}
	return c.host
}

// plainTCP reports whether c is a connection that uses neither TLS nor a Unix socket.
func (c *connection) plainTCP() bool {
	if c == nil {
		return false
	}
	_, secure := c.Conn.(*tls.Conn)
	return !secure && c.LocalAddr().Network() != "unix"
}

// origin is a remote address through which a call finds its connection.
type origin struct {
	net.Addr
	conn *connection
}

// RemoteAddr implements net.Conn.
func (c *connection) RemoteAddr() net.Addr { return origin{c.Conn.RemoteAddr(), c} }

// withConnection gives HTTP requests the peer that gRPC gives its calls.
func withConnection(ctx context.Context, c net.Conn) context.Context {
	return peer.NewContext(ctx, &peer.Peer{Addr: c.RemoteAddr()})
}

// connectionOf returns the connection of a call, or nil outside one.
func connectionOf(ctx context.Context) *connection {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.(origin).conn
	}
	return nil
}

// certName returns the common name of a verified client certificate, if a user could have it.
func certName(c net.Conn) string {
	if secure, ok := c.(*tls.Conn); ok {
		if chains := secure.ConnectionState().VerifiedChains; len(chains) > 0 && len(chains[0][0].Subject.CommonName) <= kv.MaxName {
			return chains[0][0].Subject.CommonName
		}
	}
	return ""
}
