package sockets

import (
	"context"
	"net"
	"net/netip"
	"sync"
)

// Network makes listeners and connections for host:port addresses.
type Network interface {
	Listen(address string) (net.Listener, error)
	// Dial connects for the owner of a public key. A simulation tells its hosts apart by their keys.
	Dial(ctx context.Context, dialer [32]byte, address string) (net.Conn, error)
}

var (
	mu      sync.Mutex
	mounted = map[netip.Prefix]Network{} // the ranges are disjoint; empty outside tests
)

// For returns the network that has an address.
func For(address string) Network {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return system{} // it resolves names, and reports a malformed address
	}
	mu.Lock()
	defer mu.Unlock()
	for addresses, network := range mounted {
		if addresses.Contains(at.Addr()) {
			return network
		}
	}
	return system{}
}

// Mount gives a range of addresses to a network until unmount is called. It panics if
// a part of the range is mounted already.
func Mount(addresses netip.Prefix, network Network) (unmount func()) {
	mu.Lock()
	defer mu.Unlock()
	for taken := range mounted {
		if taken.Overlaps(addresses) {
			panic("sockets: " + addresses.String() + " overlaps the mounted range " + taken.String())
		}
	}
	mounted[addresses] = network
	return func() {
		mu.Lock()
		defer mu.Unlock()
		delete(mounted, addresses)
	}
}

// system is the operating system's network.
type system struct{}

func (system) Listen(address string) (net.Listener, error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // no dialer uses it
	return config.Listen(context.Background(), "tcp", address)
}

func (system) Dial(ctx context.Context, _ [32]byte, address string) (net.Conn, error) {
	// The defaults of net suit us: no delay, and the kernel's keep-alive
	// probes, which find a peer that vanished while the link is idle.
	var d net.Dialer
	return d.DialContext(ctx, "tcp", address)
}
