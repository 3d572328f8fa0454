package transport

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestOnlyStalledHellosOfAFloodAreDropped(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	f := &flood{from: networkOf(listener.Addr())}
	listener = screened(listener, f)
	defer func() { must(listener.Close()) }()
	connect := func(text string) *net.TCPConn {
		c, err := net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
		must(err)
		t.Cleanup(func() { _ = c.Close() })
		_, err = io.WriteString(c, text)
		must(err)
		return c
	}
	const record = "\x16\x03\x01\x00\x02ab"
	for sent := range len(record) + 1 {
		connect(record[:sent])
	}
	last, reset := connect(record[:1]), connect(record)
	must(errors.Join(reset.SetLinger(0), reset.Close()))
	for poll := time.Tick(10 * time.Millisecond); int64(newRaw(last).tcpInfo().Last_data_sent) < 2*helloPatience.Milliseconds(); {
		<-poll
	}
	for sent := range len(record) {
		if _, err := listener.Accept(); !errors.Is(err, errStalled) {
			t.Fatalf("%d of %d bytes: %v", sent, len(record), err)
		}
	}
	for _, want := range []string{record, record[:1]} {
		c, err := listener.Accept()
		must(err)
		must(newRaw(c).conn.Control(func(fd uintptr) {
			if keepAlive, _ := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_KEEPALIVE); keepAlive == 0 || helloOverdue(int(fd), time.Hour) {
				t.Errorf("%q: no keep-alive, or overdue too early", want)
			}
		}))
		got := make([]byte, len(want))
		must(c.SetDeadline(time.Now().Add(patience)))
		if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
			t.Errorf("TLS would read %q, %v", got, err)
		}
		must(c.Close())
		f.from = netip.MustParsePrefix("192.0.2.1/32") // the next is not of the flooding network
	}
	if _, err := listener.Accept(); !errors.Is(err, errReset) {
		t.Errorf("a connection that was reset: %v", err)
	}
}
