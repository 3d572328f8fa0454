package exec

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// plainCost is the most that a plain operation costs, and plainBytes of a request pay for one
	// unit more. A node sees both before it admits a request. The rest of its cost is extra work.
	// Both are part of protocol.ShortRequests.
	plainCost  = 256
	plainBytes = 16
	// maxExtraWork ends a request, so that other clients get a turn between its scans.
	maxExtraWork = 1 << 16
)

// ExtraWork returns the part of a cost that the number and size of the operations do not explain.
func ExtraWork(cost, operations, size int) int {
	return max(cost-plainCost*operations-size/plainBytes, 0)
}

// endsRequest reports whether a request's first operations have cost so much that the others are
// left out. Nodes do not resubmit their statements, which go to the cluster keyspace.
func (t *tracked) endsRequest(q *message.Request, operations, cost int) bool {
	return cost > maxCost || ExtraWork(cost, operations, len(q.Frame().Raw())) > maxExtraWork &&
		t.has(protocol.ShortRequests) && !bytes.Equal(q.Keyspace, pbft.ClusterKeyspace)
}

// OnWork names the function that is told of each client's extra work, in cost units, as soon as
// that is done. No result depends on it.
func (x *Executor) OnWork(charge func(client auth.PublicKey, units int)) { x.onWork = charge }

// OnLimit names the function that is told whenever a client reaches a limit. No result depends on it.
func (x *Executor) OnLimit(reached func(control.Limit, auth.PublicKey)) { x.onLimit = reached }

// Reached reports that a client has reached a limit.
func (x *Executor) Reached(limit control.Limit, client auth.PublicKey) {
	if x.onLimit != nil && x.tentative == nil {
		x.onLimit(limit, client)
	}
}

// SetContention names the function that says whether a client shares the node with others. Only
// unordered reads depend on it.
func (x *Executor) SetContention(contended func(client auth.PublicKey) bool) { x.contended = contended }

// Charge reports a client's extra work.
func (x *Executor) Charge(client auth.PublicKey, units int) {
	if units > 0 && x.onWork != nil {
		x.onWork(client, units)
	}
}

// Contended reports whether a client shares the node with others.
func (x *Executor) Contended(client auth.PublicKey) bool {
	return x.contended != nil && x.contended(client)
}
