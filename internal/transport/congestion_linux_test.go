package transport

import (
	"context"
	"net"
	"testing"
	"time"
)

// The writer must get as far as a blocking write, whose deadline ends the connection.
func TestPeerThatDoesNotReadIsNoCongestion(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	tcp, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	c := &conn{wire: newSocket(tcp)}
	defer func() { _ = c.wire.Close() }()
	c.wire.begin()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for piece := make([]byte, readBuffer); !c.wire.spilled() || !c.flight.admits(c.wire.path(), time.Now()); {
		if !c.wire.spilled() && c.flight.admits(c.wire.path(), time.Now()) {
			if _, err := c.wire.Write(piece); err != nil {
				t.Fatal(err)
			}
			continue
		}
		select {
		case <-time.After(c.flight.pause()):
		case <-ctx.Done():
			t.Fatalf("the writer is still held back at %+v", c.wire.path())
		}
	}
}
