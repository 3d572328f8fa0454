package demo

import (
	"net"
	"net/netip"
	"testing"
)

func TestDemosDoNotSharePorts(t *testing.T) {
	var first, second portReservations
	defer first.release()
	defer second.release()
	addresses, err := first.freeAddresses(4)
	if err != nil || len(addresses) != 4 {
		t.Fatalf("got %v, %v", addresses, err)
	}
	for _, address := range addresses {
		if second.reserve(address) {
			t.Errorf("%s was reserved twice", address)
		}
	}
}

func TestDemosAvoidFixedAndEphemeralPorts(t *testing.T) {
	const lastOfFixtures, firstEphemeral = 21_999, 32_768
	for range 100 {
		var r portReservations
		addresses, err := r.freeAddresses(1)
		if r.release(); err != nil {
			t.Fatal(err)
		}
		if port := netip.MustParseAddrPort(addresses[0]).Port(); port <= lastOfFixtures || port >= firstEphemeral {
			t.Fatalf("a demo has chosen port %d", port)
		}
	}
}

func TestSecondDemoFindsFreePorts(t *testing.T) {
	for range 2 {
		var r portReservations
		t.Cleanup(r.release)
		if _, err := r.freeAddresses(4); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDemosAvoidPortsOfOtherPrograms(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var r portReservations
	defer r.release()
	if r.reserve(listener.Addr().String()) {
		t.Errorf("a demo has reserved %s, on which another program listens", listener.Addr())
	}
	if err := listener.Close(); err != nil {
		t.Error(err)
	}
}
