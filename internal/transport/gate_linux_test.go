package transport

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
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
		withSite(t, 0, func(t *testing.T, s *site) {
			a := &applicant{conn: &conn{wire: newSocket(far)}, decided: make(chan struct{})}
			a.admitted, _ = s.acceptor.Accept(a, a.wire.from, time.Now())
			s.conns[a.wire] = a
			defer delete(s.conns, a.wire)
			defer s.acceptor.Close(a.admitted, false, time.Now())
			limiter, _ := s.standing(a.wire.from)
			setDebt(limiter, admission.NetworkGap)
			_, err := s.greet(&tls.ClientHelloInfo{Conn: a.wire})
			if refunded := limiter.Open(time.Now()); (err != nil) != leaves || refunded != leaves {
				t.Errorf("the client %s: error %v, and is refunded: %t", client, err, refunded)
			}
		})
	}
}
