package founding

import (
	"fmt"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

// HostAdvice warns of a genesis on several hosts whose group 0 has more than f members on one, or returns "".
//
// The planner has placed the other groups. Group 0 must be the first nodes, and scripts rely on node i having the
// i-th address, so only the user can choose an order that spreads it from the start. That matters even though the
// planner moves it later, because a client that knows only the genesis trusts the keys of its first members.
func HostAdvice(g *client.Genesis) string {
	var hostOf []string
	hosts, size := map[string]bool{}, GroupSize(g)
	for _, n := range g.Nodes {
		hostOf = append(hostOf, directory.Host(n.Address))
		hosts[directory.Host(n.Address)] = true
	}
	if len(hosts) < 2 || size.F() == 0 {
		return ""
	}
	for _, x := range planner.Exposures(hostOf[:size], 0) {
		if x.SurvivesCompromise {
			continue
		}
		problem := fmt.Sprintf("WARNING: host %q has %d of the %d replicas of group 0, which tolerates %d faulty.", x.Domain, x.Members, size, size.F())
		switch {
		case !directory.EnoughHosts(len(hosts), int(size)):
			return fmt.Sprintf("%s Groups of %d spread over hosts only if there are %d.", problem, size, (int(size)+size.F()-1)/size.F())
		case len(g.Nodes) == int(size):
			return problem + " Give each host the same number of nodes, or choose smaller groups with --group-size."
		case rebalances(g):
			problem += " The cluster spreads that group once all nodes run, but new clients begin by trusting its first members."
		}
		return problem + " To avoid this, list one node of each host first."
	}
	return ""
}
