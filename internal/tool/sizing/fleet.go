package sizing

import (
	"github.com/tagma-db/tagma/internal/base/fdlimit"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/transport"
)

const (
	connectionsPerHost = 2
	renewalsPerTTL     = 3

	// joinSeconds is a node's CPU time for a host that connects, takes a lease, lists and watches.
	// Four nodes with half a core each took 15 s for 1,000 hosts.
	joinSeconds = 7.5e-3

	budgetStep = 256 << 20 // bytes; a budget is rounded up to a multiple

	usualOpenFiles = 65536 // the limit in the package's unit
	ownFiles       = 1024  // for a node's stores, peers and metrics
)

// What an operation costs a node if each host sends its own.
var hostPut, hostGet, hostRenewal = cost{700e-6, 155e-6}, cost{59e-6, 59e-6}, cost{340e-6, 155e-6}

// renewals returns the hosts' lease renewals per second.
func (l Load) renewals() float64 {
	if l.Hosts == 0 {
		return 0
	}
	return float64(l.Hosts) * renewalsPerTTL / l.LeaseTTL.Seconds()
}

func (l Load) connections() int64 { return connectionsPerHost * int64(l.Hosts) }

// budget returns a node's memory budget: the default, or the smallest that admits the hosts.
func (l Load) budget() memory.Budget {
	b := memory.Default
	for b.Connections()/transport.LinkBytes < l.connections() {
		b += budgetStep
	}
	return b
}

// openFiles returns a limit on a node's open files that admits the hosts.
func (l Load) openFiles() int {
	limit := usualOpenFiles
	for int64(fdlimit.NewBudget(func() int { return limit }).Unreserved()) < l.connections()+ownFiles {
		limit *= 2
	}
	return limit
}
