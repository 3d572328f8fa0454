package transport

import (
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// Handshakes beyond the burst wait for their turn, and for no more than a second.
func TestHandshakesAreSpaced(t *testing.T) {
	var g gate
	now := time.Now()
	for i := range greetBurst + 1 {
		if wait, ok := g.enter(now, greetGap); wait > 0 || !ok {
			t.Fatalf("handshake %d waits for %v, %v", i, wait, ok)
		}
	}
	for i := range int(greetWait / greetGap) {
		if wait, ok := g.enter(now, greetGap); wait != time.Duration(i+1)*greetGap || !ok {
			t.Fatalf("handshake %d after the burst waits for %v, %v", i, wait, ok)
		}
	}
	if _, ok := g.enter(now, greetGap); ok {
		t.Fatal("one waits for more than a second")
	}
	if wait, ok := g.enter(now.Add(time.Hour), greetGap); wait > 0 || !ok {
		t.Fatal("an hour later one waits")
	}
}

// Who crowds one network holds up no other, and what is kept of networks is bounded.
func TestNetworksWaitForThemselves(t *testing.T) {
	g := gates{each: map[netip.Prefix]*gate{}}
	now := time.Now()
	network := func(i int) netip.Prefix {
		return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), 32)
	}
	for ok := true; ok; {
		_, ok = g.enterOwn(now, network(0))
	}
	for i := range 2 * greetNetworks {
		if wait, ok := g.enterOwn(now, network(i+1)); wait > 0 || !ok {
			t.Fatalf("network %d waits for %v, %v", i+1, wait, ok)
		}
	}
	if _, ok := g.enterOwn(now, network(0)); ok || len(g.each) > greetNetworks {
		t.Fatalf("the crowd is forgotten, or %d networks are kept", len(g.each))
	}
}

// A server in a crowd lets a handshake wait, refuses the next, and serves those that
// are connected already.
func TestCrowdWaits(t *testing.T) {
	bubble(t, func(t *testing.T, a, b *party, network *pipes) {
		server := serve(b.serverOptions(a), network)
		link := dial(a.dialOptions("", b.id.Key()), network.dial)
		next(t, a.up)
		began := time.Now()
		server.gates.all.next = began.Add(greetWait)
		late := make(chan error)
		raw := mustDial(t, network)
		go func() {
			_, err := a.foreignClient(raw, b.id.Key(), nil)
			late <- err
		}()
		link.Send([]byte("at once"))
		if b.receive(1); time.Since(began) != 0 {
			t.Fatal("a connected party waited")
		}
		if err := next(t, late); err != nil || time.Since(began) != greetWait {
			t.Fatalf("%v after %v", err, time.Since(began))
		}
		server.gates.all.next = time.Now().Add(greetWait + 1)
		if _, err := a.foreignClient(mustDial(t, network), b.id.Key(), nil); err == nil {
			t.Fatal("not refused")
		}
		b.expectEvent(TooManyConnections)
		link.Close()
		server.Close()
	})
}

// Who has said nothing goes before who waits for an answer.
func TestSilentOnesGoFirst(t *testing.T) {
	var conns []*conn
	for range 3 {
		conns = append(conns, &conn{wire: newSocket(&from{addr: net.TCPAddr{IP: net.IPv4(10, 0, 0, 1)}})})
	}
	conns[0].wire.heard.Store(true)
	if crowding(conns) != conns[1] || len(conns) != 3 || conns[2] == nil {
		t.Fatal("not the oldest silent one")
	}
	for _, c := range conns {
		c.wire.heard.Store(true)
	}
	if crowding(conns) != conns[0] {
		t.Fatal("not the oldest, where none is silent")
	}
}

// A network that keeps its gate busy gets few handshakes, unless its connections bring frames.
func TestWastedHandshakesCostMoreTurns(t *testing.T) {
	for _, useful := range []bool{true, false} {
		bubble(t, func(t *testing.T, a, b *party, network *pipes) {
			options := b.serverOptions(a)
			options.Opened = nil
			closed := make(chan *Link)
			options.Closed = func(l *Link) { closed <- l }
			server := serve(options, network)
			began := time.Now()
			server.gates.each[netip.Prefix{}] = &gate{next: began.Add(greetGap)}
			const count = 3
			for range count {
				link := dial(a.dialOptions("", b.id.Key()), network.dial)
				if next(t, a.up); useful {
					link.Send([]byte("work"))
					b.receive(1)
				}
				synctest.Wait() // or the server may not have finished its side of the handshake
				link.Close()
				next(t, closed)
				synctest.Wait()
			}
			want := count * greetGap
			if !useful {
				want += (count - 1) * wastedTurns * greetGap
			}
			if took := time.Since(began); took != want {
				t.Errorf("useful %t: %d handshakes took %v, want %v", useful, count, took, want)
			}
			for range 100 {
				server.gates.wasted(time.Now(), netip.Prefix{})
			}
			if _, ok := server.gates.enterOwn(time.Now().Add(maxWasteDebt-greetWait), netip.Prefix{}); !ok {
				t.Error("the debt has no bound")
			}
			if err := server.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}
