package transport

import (
	"crypto/tls"
	"net"
	"testing"
)

// observedClose calls a function just before it closes.
type observedClose struct {
	net.Conn
	before func()
}

func (c observedClose) Close() error {
	c.before()
	return c.Conn.Close()
}

// A handshake fails as soon as its socket closes, and blames the peer unless the feed has ended.
func TestShutEndsTheFeedBeforeTheSocket(t *testing.T) {
	var c *conn
	raw, _ := net.Pipe()
	ended := false
	c = newConn(observedClose{raw, func() { ended = c.feed.hasEnded() }}, tls.Server, nil, NewInbox(0))
	if c.shut(); !ended {
		t.Error("the socket was closed first")
	}
}
