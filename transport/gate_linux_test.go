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
	for _, client := range []string{"stays", "closes", "resets"} {
		near, err := net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
		must(err)
		far, err := listener.Accept()
		must(err)
		t.Cleanup(func() { _, _ = near.Close(), far.Close() })
		if client == "resets" {
			must(near.SetLinger(0))
		}
		leaves := client != "stays"
		if leaves {
			must(near.Close())
			_, _ = io.ReadAll(far) // it returns once the end or the reset has arrived
		}
		synctest.Test(t, func(t *testing.T) {
			conn, s := newSocket(far), &Server{}
			s.gates.each = map[netip.Prefix]*gate{conn.from: {next: time.Now().Add(greetGap)}}
			if _, err := s.greet(&tls.ClientHelloInfo{Conn: conn}); (err != nil) != leaves || conn.queued == leaves {
				t.Errorf("the client %s: error %v, and may be charged: %t", client, err, conn.queued)
			}
		})
	}
}
