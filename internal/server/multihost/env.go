package multihost

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// env is what the parts of a Node share: its identity, its copy of the directory, the conditions
// of the current round, and the means to send. It gives no access to the replicas or to other parts.
type env struct {
	o       Options
	key     auth.PublicKey
	dir     *directory.Copy
	cluster *message.Config // for the cluster's identity and parameters
	out     messenger

	clock   clock
	full    bool // the disk has no space for writes
	tight   bool // it is at directory.Full, so it has no space for copies
	stopped bool
	load    load
	inflow  flow.Inflow // from other nodes
}

// stillArriving reports whether a message that is missing since some tick may be on its way
// from another node. If so, the control plane looks again soon.
func (e *env) stillArriving(since message.Ticks, size int) bool {
	return e.inflow.Expects(uint64(e.clock.now), uint64(since), size) && !e.clock.reached(e.clock.now+second/10)
}
