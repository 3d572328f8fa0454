package live

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/lab/netns"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// hosts holds the settings that all commands on separate hosts share.
type hosts struct {
	binary, format string
	cpus           float64
	delay          time.Duration
	out            io.Writer
}

func hostsCmd() *cobra.Command {
	h := &hosts{}
	cmd := &cobra.Command{
		Use:   "hosts",
		Short: "Test a cluster on separate hosts with slow and faulty links (needs root)",
		Long: `These commands give each node and each client a network namespace of its own, and limit
its link in both directions. They need root, iproute2 and nftables, and change nothing
in this machine's own network.

They print one line of figures for each measurement. Exit code 4 means that a requirement
does not hold, and the cluster's directory is kept. A performance target that a line
misses is listed under "missed", and does not affect the exit code.`,
		Example: "  tagma-live hosts overload --rates 100 --values 65536\n  tagma-live hosts copies --cpus 0.5\n  tagma-live hosts soak --time 5m --delay 20ms",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			h.out = cmd.OutOrStdout()
			return h.check()
		},
	}
	f := cmd.PersistentFlags()
	f.StringVar(&h.binary, "tagma", "bin/tagma", "the `binary` to test")
	f.StringVarP(&h.format, "write-out", "w", "simple", "output `format`: simple or json")
	f.Float64Var(&h.cpus, "cpus", 0, "`number` of CPUs that each node may use, such as 0.5; needs cgroups (0: no limit)")
	f.DurationVar(&h.delay, "delay", 0, "one-way delay between nodes, which a proxy on each link adds")
	cmd.AddCommand(overloadCmd(h), copiesCmd(h), networkSoakCmd(h))
	return cmd
}

func (h *hosts) check() error {
	switch {
	case h.format != "simple" && h.format != "json":
		return fmt.Errorf("unknown format %q; choose simple or json", h.format)
	case !(h.cpus >= 0) || h.delay < 0:
		return errors.New("--cpus and --delay must not be negative")
	}
	return nil
}

// site is a running cluster whose nodes and clients each have a host.
type site struct {
	*testbed.Cluster
	net     *netns.Network
	clients []*netns.Host
}

// on runs a test on a new site, whose links have no limit yet. Flags are more of tagma init.
// The directory is kept if the test fails, unless it was interrupted.
func (h *hosts) on(ctx context.Context, nodes, clients int, flags []string, test func(*site) error) (err error) {
	network, err := netns.New(nodes + clients)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, network.Close()) }()
	var addresses []string
	for _, host := range network.Hosts[:nodes] {
		addresses = append(addresses, host.Address(7400))
	}
	// One key more than hosts: see smallPuts.
	flags = append([]string{"--clients", fmt.Sprint(clients + 1)}, flags...)
	return setup{binary: h.binary, addresses: addresses, flags: flags}.run(ctx, func(c *testbed.Cluster) error {
		s := &site{c, network, network.Hosts[nodes:]}
		if err := h.place(s); err != nil {
			return err
		}
		if err := c.Up(ctx); err != nil {
			return err
		}
		err := test(s)
		return cmp.Or(ctx.Err(), c.Blame(ctx, err))
	})
}

// place gives the nodes their hosts, CPU limits and delays. Commands run on the last client host.
func (h *hosts) place(s *site) error {
	s.Admin = s.clients[len(s.clients)-1]
	for id, p := range s.Nodes {
		p.Host = s.net.Hosts[id]
		p.Web = &http.Client{Transport: &http.Transport{DialContext: p.Host.Dial}}
		if h.cpus > 0 {
			if err := p.Host.LimitCPU(h.cpus); err != nil {
				return err
			}
		}
	}
	if h.delay == 0 {
		return nil
	}
	if err := s.AddProxies(); err != nil {
		return err
	}
	for link := range s.Links.All {
		link.Latency.Store(int64(h.delay))
	}
	return nil
}

// setRate limits a host's link, and lets its proxies delay as much as that link carries meanwhile.
func (s *site) setRate(host, mbit int) error {
	for _, link := range s.Links[host] {
		link.Window.Store(int64(bytesPerSecond(mbit) * time.Duration(link.Latency.Load()).Seconds()))
	}
	return s.net.Hosts[host].SetRate(mbit)
}

func (s *site) setRates(mbit int) (err error) {
	for host := range s.net.Hosts {
		err = errors.Join(err, s.setRate(host, mbit))
	}
	return err
}

func bytesPerSecond(mbit int) float64 { return float64(mbit) * 1e6 / 8 }

// printRow prints a flat struct as a line of JSON, or of its JSON names and values.
func printRow[T any](h *hosts, row T) error {
	text, err := json.Marshal(row)
	if err == nil && h.format == "simple" {
		text, err = namesAndValues(text)
	}
	if err == nil {
		_, err = fmt.Fprintf(h.out, "%s\n", text)
	}
	return err
}

func namesAndValues(object []byte) ([]byte, error) {
	var fields []string
	d := json.NewDecoder(bytes.NewReader(object))
	_, err := d.Token()
	for err == nil && d.More() {
		var name json.Token
		var value json.RawMessage
		if name, err = d.Token(); err == nil {
			err = d.Decode(&value)
		}
		fields = append(fields, fmt.Sprintf("%s=%s", name, bytes.ReplaceAll(value, []byte(`"`), nil)))
	}
	return []byte(strings.Join(fields, " ")), err
}

// figure is a measured number. It prints with two decimals, or as null if there is none.
type figure float64

func (f figure) MarshalJSON() ([]byte, error) {
	if math.IsNaN(float64(f)) || math.IsInf(float64(f), 0) {
		return []byte("null"), nil
	}
	return fmt.Appendf(nil, "%.2f", float64(f)), nil
}

// loadAverage is that of the last minute. The hosts share the machine's CPUs with all else.
func loadAverage() (load figure) {
	text, err := os.ReadFile("/proc/loadavg")
	if err == nil {
		_, err = fmt.Sscan(string(text), &load)
	}
	if err != nil {
		return figure(math.NaN())
	}
	return load
}

// logTime is a time of day, by which to find a measurement in the nodes' logs.
func logTime(t time.Time) string { return t.Format(time.TimeOnly) }

// findings are short descriptions of what does not hold.
type findings []string

func (f *findings) unless(holds bool, format string, args ...any) {
	if !holds {
		*f = append(*f, fmt.Sprintf(format, args...))
	}
}

// of returns the findings about a subject as a violation, or nil if there are none.
func (f findings) of(c *testbed.Cluster, subject string) error {
	return c.Require(len(f) == 0, "%s: %s", subject, strings.Join(f, ", "))
}
