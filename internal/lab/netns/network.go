package netns

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
)

// MaxHosts is how many hosts fit the network's subnet.
const MaxHosts = 240

// Network is a set of hosts on one bridge.
type Network struct {
	Hosts []*Host
	hub   *namespace
}

// New makes hosts whose links have no limit and no loss.
func New(hosts int) (_ *Network, err error) {
	if hosts < 1 || hosts > MaxHosts {
		return nil, fmt.Errorf("a network has 1 to %d hosts, not %d", MaxHosts, hosts)
	}
	if err := Check(); err != nil {
		return nil, err
	}
	n := &Network{}
	if n.hub, err = newNamespace(); err != nil {
		return nil, err
	}
	err = n.hub.run("link add name hub type bridge\nlink set hub up\n", "ip", "-batch", "-")
	for i := 0; i < hosts && err == nil; i++ {
		err = n.add(i)
	}
	if err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// Check fails, and says what to do, unless the program runs as root and finds its tools.
func Check() error { return usable(os.Geteuid(), exec.LookPath, "ip", "tc", "nft") }

func usable(uid int, find func(string) (string, error), tools ...string) error {
	if uid != 0 {
		return errors.New("separate hosts need root on Linux, to make network namespaces; run the command with sudo")
	}
	for _, tool := range tools {
		if _, err := find(tool); err != nil {
			return fmt.Errorf("separate hosts need the program %s, which is not on the PATH; run scripts/install-host-tools.sh", tool)
		}
	}
	return nil
}

func hostAddress(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 77, 0, byte(10 + i)}) }

func (n *Network) add(i int) error {
	ns, err := newNamespace()
	if err != nil {
		return err
	}
	h := &Host{ns: ns, hub: n.hub, port: fmt.Sprint("port", i), addr: hostAddress(i)}
	n.Hosts = append(n.Hosts, h)
	if err := n.hub.run(fmt.Sprintf("link add %[1]s type veth peer name eth0 netns %[2]s\nlink set %[1]s master hub up\n", h.port, ns.path()), "ip", "-batch", "-"); err != nil {
		return err
	}
	return ns.run(fmt.Sprintf("address add %s/24 dev eth0\nlink set eth0 up\nlink set lo up\n", h.addr), "ip", "-batch", "-")
}

// SetRate calls [Host.SetRate] for every host.
func (n *Network) SetRate(mbit int) error {
	return n.each(func(h *Host) error { return h.SetRate(mbit) })
}

// SetLoss calls [Host.SetLoss] for every host.
func (n *Network) SetLoss(share float64) error {
	return n.each(func(h *Host) error { return h.SetLoss(share) })
}

// Sent returns the bytes that all hosts have sent.
func (n *Network) Sent() (bytes int64, err error) {
	err = n.each(func(h *Host) error {
		t, err := h.Traffic()
		bytes += t.Sent
		return err
	})
	return bytes, err
}

// Close removes the network. End the processes on its hosts first.
func (n *Network) Close() error {
	return errors.Join(n.each(func(h *Host) error { return errors.Join(h.cgroup.remove(), h.ns.file.Close()) }), n.hub.file.Close())
}

func (n *Network) each(do func(*Host) error) (err error) {
	for _, h := range n.Hosts {
		err = errors.Join(err, do(h))
	}
	return err
}
