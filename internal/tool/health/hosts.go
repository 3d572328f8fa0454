package health

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// sharesHosts reports whether the cluster has several hosts, of which one has several nodes.
// Otherwise the hosts tell nothing that the nodes do not.
func (r Report) sharesHosts() bool {
	return len(r.Hosts) > 1 && slices.ContainsFunc(r.Hosts, func(d Domain) bool { return len(d.Nodes) > 1 })
}

// HasEnoughHosts reports whether groups can spread over the hosts, once the evicted nodes have returned.
func (r Report) HasEnoughHosts() bool { return r.hasEnoughHosts(directory.Active, directory.Evicted) }

func (r Report) hasEnoughHosts(states ...directory.NodeState) bool {
	hosts := map[string]bool{}
	for _, n := range r.Nodes {
		if slices.ContainsFunc(states, func(s directory.NodeState) bool { return s.String() == n.State }) {
			hosts[directory.Host(n.Address)] = true
		}
	}
	return directory.EnoughHosts(len(hosts), r.Groups[0].N)
}

// lacksEvictedHost reports whether a host has more than f members of a group because the nodes of another are evicted.
func (r Report) lacksEvictedHost() bool {
	crowded := slices.ContainsFunc(r.Hosts, func(d Domain) bool { return len(d.Breaks) > 0 })
	return crowded && r.HasEnoughHosts() && !r.hasEnoughHosts(directory.Active)
}
