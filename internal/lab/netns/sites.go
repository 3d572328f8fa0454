package netns

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"sync"
	"time"
)

// Sites is a set of hosts that are far apart. Many kernels lack netem, so each host's link is a TUN device, and this
// program carries the packets between them. TCP's handshakes and windows are therefore real. What a host sends to itself
// is neither delayed nor counted. The hosts have no bridge, so their rate and their loss cannot be set.
type Sites struct {
	Hosts []*Host

	devices    []*os.File // by host
	forwarding sync.WaitGroup
}

const (
	// tunHeader is the length of the virtio header with which a device describes several segments in one packet.
	tunHeader = 10
	// maxDelayed is how many packets may be on their way from one host to another. Further ones are lost.
	maxDelayed = 1 << 14
)

type delayedPacket struct {
	due  time.Time
	data []byte
}

// CheckSites is like Check for NewSites, which needs fewer tools.
func CheckSites() error { return usable(os.Geteuid(), exec.LookPath, "ip") }

// NewSites makes a host for each row of a square table of round-trip times.
func NewSites(roundTrips [][]time.Duration) (*Sites, error) {
	if len(roundTrips) < 1 || len(roundTrips) > MaxHosts {
		return nil, fmt.Errorf("a network has 1 to %d hosts, not %d", MaxHosts, len(roundTrips))
	}
	if err := CheckSites(); err != nil {
		return nil, err
	}
	s := &Sites{}
	for range roundTrips {
		if err := s.add(); err != nil {
			return nil, errors.Join(err, s.Close())
		}
	}
	for from, row := range roundTrips {
		s.forwarding.Go(func() { s.forward(from, row) })
	}
	return s, nil
}

func (s *Sites) add() error {
	ns, err := newNamespace()
	if err != nil {
		return err
	}
	h := &Host{ns: ns, addr: hostAddress(len(s.Hosts))}
	s.Hosts = append(s.Hosts, h)
	err = ns.do(func() error {
		device, err := openTUN("eth0")
		if err == nil {
			s.devices = append(s.devices, device)
		}
		return err
	})
	if err != nil {
		return err
	}
	return ns.run(fmt.Sprintf("address add %s/24 dev eth0\nlink set eth0 txqueuelen %d up\nlink set lo up\n", h.addr, maxDelayed), "ip", "-batch", "-")
}

// forward delays the packets of one host until its device is closed.
func (s *Sites) forward(from int, roundTrips []time.Duration) {
	type path struct {
		delay time.Duration
		queue chan delayedPacket
	}
	paths := map[netip.Addr]path{}
	for to, h := range s.Hosts {
		queue := make(chan delayedPacket, maxDelayed)
		defer close(queue)
		paths[h.addr] = path{roundTrips[to] / 2, queue}
		s.forwarding.Go(func() { deliver(queue, s.devices[to]) })
	}
	buffer := make([]byte, 1<<17)
	for {
		n, err := s.devices[from].Read(buffer)
		if err != nil {
			return
		}
		p := paths[destination(buffer[:n])]
		select {
		case p.queue <- delayedPacket{time.Now().Add(p.delay), bytes.Clone(buffer[:n])}:
		default: // the queue is full, or no host has that address
		}
	}
}

// destination returns the zero address unless a packet is one of IPv4.
func destination(packet []byte) netip.Addr {
	const ipHeader, addressAt = 20, 16
	if len(packet) < tunHeader+ipHeader || packet[tunHeader]>>4 != 4 {
		return netip.Addr{}
	}
	return netip.AddrFrom4([4]byte(packet[tunHeader+addressAt:]))
}

func deliver(queue <-chan delayedPacket, device *os.File) {
	for p := range queue {
		time.Sleep(time.Until(p.due))
		_, _ = device.Write(p.data) // a failure is a lost packet
	}
}

// Sent returns the bytes that the hosts have sent to each other. Segments that leave together count one header.
func (s *Sites) Sent() (int64, error) { return (&Network{Hosts: s.Hosts}).Sent() }

// Close removes the hosts. End their processes first.
func (s *Sites) Close() (err error) {
	for _, device := range s.devices {
		err = errors.Join(err, device.Close())
	}
	s.forwarding.Wait()
	for _, h := range s.Hosts {
		err = errors.Join(err, h.cgroup.remove(), h.ns.file.Close())
	}
	return err
}
