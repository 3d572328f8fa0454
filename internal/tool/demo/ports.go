package demo

import (
	"math/rand/v2"
	"net"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/advice"
)

// A demo's ports lie above those of the released clusters in internal/test/compat, which cannot change theirs.
const lowestPort, portSpan = 22_000, 10_000

// portReservations keeps other demos from choosing a TCP port before its node listens
// on it, or while that node is down. It holds the UDP port of the same number as a lock.
type portReservations struct{ locks []net.PacketConn }

// freeAddresses reserves consecutive loopback ports below the ephemeral range, other
// than those in taken.
func (r *portReservations) freeAddresses(count int, taken ...string) ([]string, error) {
	for range 100 {
		base := lowestPort + rand.IntN(portSpan-count)
		var addresses []string
		for i := range count {
			address := net.JoinHostPort("127.0.0.1", strconv.Itoa(base+i))
			if slices.Contains(taken, address) || !r.reserve(address) {
				break
			}
			addresses = append(addresses, address)
		}
		if len(addresses) == count {
			return addresses, nil
		}
	}
	return nil, advice.Refuse("stop what uses them, or make a cluster with `tagma init --demo --base-port`", "found no %d free ports in a row on 127.0.0.1", count)
}

// reserve reports whether the address was free.
func (r *portReservations) reserve(address string) bool {
	lock, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	r.locks = append(r.locks, lock)
	probe, err := net.Listen("tcp", address)
	return err == nil && probe.Close() == nil
}

func (r *portReservations) release() {
	for _, lock := range r.locks {
		_ = lock.Close() // nothing was written
	}
	r.locks = nil
}
