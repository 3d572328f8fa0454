package netns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"strings"
)

// Host is one host of a Network. For Start, Dial and Listen, a nil Host is the machine
// itself. Only one goroutine at a time may change a host's limits.
type Host struct {
	ns, hub *namespace
	port    string // its interface on the bridge
	addr    netip.Addr

	limited bool // its link has a rate
	loss    float64
	cut     []netip.Addr // senders whose packets it drops
	cgroup  cgroup
}

// Address returns HOST:PORT for a port of the host.
func (h *Host) Address(port uint16) string { return netip.AddrPortFrom(h.addr, port).String() }

// AddLocal gives the host all addresses of a prefix, for its own processes only. A connection to one
// of them also comes from it, so one process can reach a server from many addresses.
func (h *Host) AddLocal(prefix netip.Prefix) error {
	return h.ns.run("", "ip", "route", "add", "local", prefix.String(), "dev", "lo")
}

// Start starts a command on the host. The process is killed when this program ends.
func (h *Host) Start(cmd *exec.Cmd) error {
	if h == nil {
		return cmd.Start()
	}
	dieWithParent(cmd)
	if err := h.ns.do(cmd.Start); err != nil {
		return err
	}
	if err := h.cgroup.add(cmd.Process.Pid); err != nil {
		return errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}
	return nil
}

// Dial connects from the host to an IP address and port.
func (h *Host) Dial(ctx context.Context, network, address string) (c net.Conn, err error) {
	err = h.do(func() error { c, err = new(net.Dialer).DialContext(ctx, network, address); return err })
	return c, err
}

// Listen listens on the host.
func (h *Host) Listen(network, address string) (l net.Listener, err error) {
	err = h.do(func() error { l, err = net.Listen(network, address); return err })
	return l, err
}

func (h *Host) do(f func() error) error {
	if h == nil {
		return f()
	}
	return h.ns.do(f)
}

// SetRate limits the host's link to so many Mbit/s in each direction, with a queue of
// 50 ms. It takes effect on open connections too. A rate of 0 removes the limit.
func (h *Host) SetRate(mbit int) error {
	if mbit == 0 && !h.limited {
		return nil
	}
	change := fmt.Sprintf("qdisc replace dev %%s root tbf rate %dmbit burst 128kb latency 50ms\n", mbit)
	if mbit == 0 {
		change = "qdisc delete dev %s root\n"
	}
	h.limited = mbit != 0
	return errors.Join(h.ns.run(fmt.Sprintf(change, "eth0"), "tc", "-batch", "-"), h.hub.run(fmt.Sprintf(change, h.port), "tc", "-batch", "-"))
}

// SetLoss makes the host lose a share, from 0 to 1, of the packets that reach it.
func (h *Host) SetLoss(share float64) error {
	if share < 0 || share > 1 {
		return fmt.Errorf("a loss of %g is not between 0 and 1", share)
	}
	// With segmentation offload, up to 64 KiB would arrive, or be lost, as one packet.
	segments := "65535"
	if share > 0 {
		segments = "1"
	}
	h.loss = share
	return errors.Join(h.hub.run("", "ip", "link", "set", h.port, "gso_max_segs", segments), h.filter())
}

// CutFrom makes the host drop all packets from these hosts, and no longer those from any
// others. Its own packets still reach them.
func (h *Host) CutFrom(senders ...*Host) error {
	h.cut = nil
	for _, sender := range senders {
		h.cut = append(h.cut, sender.addr)
	}
	return h.filter()
}

// filter drops packets at the receiver, because a sender's kernel would notice the drop.
func (h *Host) filter() error { return h.ns.run(ruleset(h.loss, h.cut), "nft", "-f", "-") }

func ruleset(loss float64, cut []netip.Addr) string {
	const million = 1_000_000
	rules := "flush ruleset\ntable ip faults {\nchain input {\ntype filter hook input priority 0\n"
	for _, sender := range cut {
		rules += fmt.Sprintf("ip saddr %s drop\n", sender)
	}
	if lost := int(loss * million); lost > 0 {
		rules += fmt.Sprintf("iifname eth0 numgen random mod %d <= %d drop\n", million, lost-1)
	}
	return rules + "}\n}\n"
}

// Traffic counts the bytes on a host's link, with their headers.
type Traffic struct{ Sent, Received int64 }

// Traffic returns the host's counters.
func (h *Host) Traffic() (t Traffic, err error) {
	var table []byte
	if err := h.ns.do(func() error { table, err = os.ReadFile("/proc/thread-self/net/dev"); return err }); err != nil {
		return t, err
	}
	return parseTraffic(string(table))
}

func parseTraffic(table string) (t Traffic, err error) {
	_, row, _ := strings.Cut(table, " eth0:")
	columns := strings.Fields(row)
	if len(columns) < 16 {
		return t, errors.New("/proc/net/dev has no counters for eth0")
	}
	if t.Received, err = strconv.ParseInt(columns[0], 10, 64); err == nil {
		t.Sent, err = strconv.ParseInt(columns[8], 10, 64)
	}
	return t, err
}
