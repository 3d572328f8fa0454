package bubble

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// window is how many unread bytes make a writer wait.
const window = 256 << 10

// conn is one end of a connection. It has no goroutine: a write queues its bytes at the other end
// with their time of arrival, and a read waits for that time.
type conn struct {
	host    *Host
	port    uint16
	peer    *conn
	changed sync.Cond // on the network's mutex, which guards the rest

	inbox   []segment // in the order of writing
	unread  int       // bytes in inbox; at most window and one write
	sending time.Time // until which earlier writes use up the bandwidth

	readDeadline, writeDeadline time.Time

	closed bool
	broken bool // it was reset
	dead   bool // its host has lost power
}

// segment is what one write has sent. One without bytes ends the stream.
type segment struct {
	bytes   []byte
	arrives time.Time
}

func newConn(h *Host, port uint16) *conn {
	c := &conn{host: h, port: port}
	c.changed.L, h.network.conns[c] = &h.network.mu, true
	return c
}

func (c *conn) Read(b []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for {
		if err := c.failure("read", c.readDeadline); err != nil {
			return 0, err
		}
		switch {
		case len(c.inbox) == 0 || c.dead || c.path().Cut:
			c.wait(c.readDeadline)
		case time.Now().Before(c.inbox[0].arrives):
			c.wait(c.readDeadline, c.inbox[0].arrives)
		case c.inbox[0].bytes == nil:
			return 0, io.EOF
		default:
			return c.take(b), nil
		}
	}
}

// take moves bytes that have arrived into b.
func (c *conn) take(b []byte) (n int) {
	for n < len(b) && len(c.inbox) > 0 && c.inbox[0].bytes != nil && !time.Now().Before(c.inbox[0].arrives) {
		first := &c.inbox[0]
		copied := copy(b[n:], first.bytes)
		if n, first.bytes = n+copied, first.bytes[copied:]; len(first.bytes) == 0 {
			c.inbox = c.inbox[1:]
		}
	}
	if c.unread >= window {
		c.peer.changed.Broadcast()
	}
	c.unread -= n
	return n
}

func (c *conn) Write(b []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for {
		if err := c.failure("write", c.writeDeadline); err != nil || len(b) == 0 {
			return 0, err
		}
		if c.peer.unread < window || c.peer.closed && !c.peer.dead {
			c.send(bytes.Clone(b))
			return len(b), nil
		}
		c.wait(c.writeDeadline)
	}
}

func (c *conn) send(b []byte) {
	if c.dead {
		return
	}
	p := c.path()
	c.sending = time.Now().Add(max(time.Until(c.sending), 0) + time.Duration(len(b))*p.PerByte)
	c.peer.inbox, c.peer.unread = append(c.peer.inbox, segment{b, c.sending.Add(p.Delay)}), c.peer.unread+len(b)
	if len(c.peer.inbox) == 1 {
		c.peer.changed.Broadcast()
	}
}

func (c *conn) path() Path { return c.host.network.path(c.host, c.peer.host) }

func (c *conn) failure(op string, deadline time.Time) error {
	switch {
	case c.closed:
		return net.ErrClosed
	case c.broken:
		return socketError(op, syscall.ECONNRESET)
	case !deadline.IsZero() && !time.Now().Before(deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

// wait returns after a change, or at the first of the times that are not zero.
func (c *conn) wait(times ...time.Time) {
	for _, at := range times {
		if !at.IsZero() {
			defer time.AfterFunc(time.Until(at), func() { c.change(func() {}) }).Stop()
		}
	}
	c.changed.Wait()
}

// change calls do under the mutex, and wakes whoever waits.
func (c *conn) change(do func()) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	do()
	c.changed.Broadcast()
}

func (c *conn) reset() {
	c.broken = true
	c.changed.Broadcast()
}

func (c *conn) Close() error {
	c.change(c.close)
	return nil
}

func (c *conn) close() {
	if !c.closed {
		c.closed = true
		c.send(nil)
		c.peer.changed.Broadcast()
		delete(c.host.network.conns, c)
	}
}

func (c *conn) LocalAddr() net.Addr  { return c.host.addr(c.port) }
func (c *conn) RemoteAddr() net.Addr { return c.peer.LocalAddr() }

func (c *conn) SetDeadline(t time.Time) error {
	c.change(func() { c.readDeadline, c.writeDeadline = t, t })
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.change(func() { c.readDeadline = t })
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.change(func() { c.writeDeadline = t })
	return nil
}
