package transport

import (
	"crypto/tls"
	"io"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// Otherwise one burst would lock a network's short-lived clients out for good.
func TestClientThatLeavesTheGateIsNotCharged(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer func() { _ = listener.Close() }()
	near, err := net.Dial("tcp", listener.Addr().String())
	must(err)
	far, err := listener.Accept()
	must(err)
	defer func() { _ = far.Close() }()
	for _, leaves := range []bool{false, true} {
		if leaves {
			must(near.Close())
			_, err := io.ReadAll(far)
			must(err)
		}
		synctest.Test(t, func(t *testing.T) {
			conn, s := newSocket(far), &Server{}
			s.gates.each = map[netip.Prefix]*gate{conn.from: {next: time.Now().Add(greetGap)}}
			if _, err := s.greet(&tls.ClientHelloInfo{Conn: conn}); (err != nil) != leaves || conn.queued == leaves {
				t.Errorf("left %t: error %v, and may be charged: %t", leaves, err, conn.queued)
			}
		})
	}
}
