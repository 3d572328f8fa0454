//go:build linux && hosts

package netns

import (
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"
)

// These tests need root: make check-hosts runs them.

func network(t *testing.T, hosts int) *Network {
	n, err := New(hosts)
	must(t, err)
	t.Cleanup(func() { must(t, n.Close()) })
	return n
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// transfer sends bytes over a new connection and returns how long they took.
func transfer(t *testing.T, from, to *Host, bytes int) time.Duration {
	l, err := to.Listen("tcp", to.Address(0))
	must(t, err)
	defer func() { _ = l.Close() }()
	out, err := from.Dial(t.Context(), "tcp", l.Addr().String())
	must(t, err)
	in, err := l.Accept()
	must(t, err)
	began := time.Now()
	go func() { _, _ = out.Write(make([]byte, bytes)) }()
	_, err = io.ReadFull(in, make([]byte, bytes))
	must(t, errors.Join(err, in.Close(), out.Close()))
	return time.Since(began)
}

func TestRateLimitsBothDirections(t *testing.T) {
	n := network(t, 2)
	a, b := n.Hosts[0], n.Hosts[1]
	const size = 500_000 + 128<<10 // half a second at 8 Mbit/s, after the burst
	must(t, errors.Join(a.SetRate(1000), a.SetRate(8)))
	if up, down := transfer(t, a, b, size), transfer(t, b, a, size); min(up, down) < 500*time.Millisecond {
		t.Errorf("sending took %v and receiving %v", up, down)
	}
	must(t, a.SetRate(0))
	transfer(t, a, b, size)
	if got, err := a.Traffic(); err != nil || got.Sent < 2*size || got.Received < size || got.Received > got.Sent {
		t.Errorf("%+v, %v", got, err)
	}
}

// delivered returns how many of count datagrams arrive.
func delivered(t *testing.T, from, to *Host, count int) (arrived int) {
	var in net.PacketConn
	must(t, to.do(func() (err error) { in, err = net.ListenPacket("udp", to.Address(0)); return err }))
	out, err := from.Dial(t.Context(), "udp", in.LocalAddr().String())
	must(t, err)
	for range count {
		_, err := out.Write([]byte{0})
		must(t, err)
	}
	for err == nil {
		must(t, in.SetReadDeadline(time.Now().Add(time.Second)))
		if _, _, err = in.ReadFrom(make([]byte, 1)); err == nil {
			arrived++
		}
	}
	must(t, errors.Join(in.Close(), out.Close()))
	return arrived
}

func TestCutIsOneWayAndLossIsPartial(t *testing.T) {
	n := network(t, 3)
	a, b, c := n.Hosts[0], n.Hosts[1], n.Hosts[2]
	must(t, b.CutFrom(a))
	if cut, back, other := delivered(t, a, b, 10), delivered(t, b, a, 10), delivered(t, c, b, 10); cut != 0 || back != 10 || other != 10 {
		t.Errorf("of 10 packets, %d crossed the cut, %d went back and %d came from another host", cut, back, other)
	}
	must(t, errors.Join(b.CutFrom(), b.SetLoss(0.5)))
	if got := delivered(t, a, b, 200); got < 50 || got > 150 {
		t.Errorf("%d of 200 packets arrived at a loss of 50%%", got)
	}
}

func TestCPULimitHoldsAndIsRemoved(t *testing.T) {
	n, err := New(1)
	must(t, err)
	h := n.Hosts[0]
	must(t, h.LimitCPU(0.1))
	cmd, began := exec.Command("bash", "-c", "while ((SECONDS < 2)); do :; done"), time.Now()
	must(t, h.Start(cmd))
	must(t, cmd.Wait())
	if used, took := cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime(), time.Since(began); used > took/5 {
		t.Errorf("a tenth of a CPU gave %v in %v", used, took)
	}
	must(t, n.Close())
	if _, err := os.Stat(h.cgroup.dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s remains: %v", h.cgroup.dir, err)
	}
}

func TestSitesAreApartAndCountWhatCrosses(t *testing.T) {
	const roundTrip, size = 100 * time.Millisecond, 200_000
	s, err := NewSites([][]time.Duration{{0, roundTrip}, {roundTrip, 0}})
	must(t, err)
	defer func() { must(t, s.Close()) }()
	transfer(t, s.Hosts[0], s.Hosts[0], 10*size)
	if took := transfer(t, s.Hosts[0], s.Hosts[1], size); took < roundTrip/2 {
		t.Errorf("the bytes crossed in %v", took)
	}
	if sent, err := s.Sent(); err != nil || sent < size || sent > 2*size {
		t.Errorf("%d bytes have crossed, want about %d: %v", sent, size, err)
	}
}
