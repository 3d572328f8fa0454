package doctor

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// Alias is an IP address that the nodes' addresses name in several ways. The planner compares hosts as text,
// so it takes each name for a host of its own.
type Alias struct {
	IP    netip.Addr `json:"ip"`
	Names []string   `json:"names"` // ascending
}

// resolver is net.Resolver.LookupNetIP.
type resolver func(ctx context.Context, network, host string) ([]netip.Addr, error)

// findAliases returns them by ascending IP address, with each set of names once. It skips the names that do not resolve in time.
func findAliases(ctx context.Context, nodes []health.Node, resolve resolver, timeout time.Duration) (aliases []Alias) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	hosts := map[string]bool{}
	for _, n := range nodes {
		hosts[directory.Host(n.Address)] = true
	}
	if len(hosts) < 2 {
		return nil
	}
	names := slices.Sorted(maps.Keys(hosts))
	answers := health.Each(names, func(name string) []netip.Addr {
		ips, _ := resolve(ctx, "ip", name) // the check of reachability reports a name that is unknown
		return ips
	})
	namesOf := map[netip.Addr][]string{}
	for i, ips := range answers {
		for _, ip := range ips {
			ip = ip.Unmap()
			namesOf[ip] = slices.Compact(append(namesOf[ip], names[i]))
		}
	}
	listed := map[string]bool{}
	for _, ip := range slices.SortedFunc(maps.Keys(namesOf), netip.Addr.Compare) {
		if set := strings.Join(namesOf[ip], " "); len(namesOf[ip]) > 1 && !listed[set] {
			listed[set] = true
			aliases = append(aliases, Alias{ip, namesOf[ip]})
		}
	}
	return aliases
}

// aliases makes notes and no problems, because one IP address may forward its ports to several hosts.
func (e *examination) aliases() {
	for _, a := range e.Aliases {
		e.found(Note, e.command("node set ID --address HOST:PORT")+"  # give all nodes of a host the same name",
			"the hosts %q all resolve to %s here; if that is one machine, it may get more than f replicas of a group", a.Names, a.IP)
	}
}
