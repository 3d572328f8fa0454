package transport

import (
	"crypto/tls"
	"net"
	"testing"
)

func TestServerJudgesTheStatedProtocol(t *testing.T) {
	a, b := newParty(t, 1), newParty(t, 2)
	options := b.serverOptions(a)
	options.AllowProtocol = func(key Key, version int) bool { return key == a.id.Key() && version >= Protocol }
	s, err := Serve(options)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	for _, offered := range [][]string{nil, {protocolName(Protocol - 1)}, {protocolPrefix + "many"}, {protocolName(1 << 16)}} {
		raw, err := net.Dial("tcp", s.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := a.foreignClient(raw, b.id.Key(), func(c *tls.Config) { c.NextProtos = append(c.NextProtos, offered...) }); err == nil {
			t.Errorf("a client that offers %q is greeted", offered)
		}
		if e := b.expectEvent(BadALPN); e.Key != a.id.Key() || len(b.up) != 0 {
			t.Errorf("%q: the event is %+v, and %d links are open", offered, e, len(b.up))
		}
		_ = raw.Close() // the server has closed its end
	}
	a.dial(s, b)
	if got := next(t, b.up).Protocol(); got != Protocol {
		t.Errorf("a dialer of this build states version %d", got)
	}
}
