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
	// readReserve is what a client's reads may cost in a round whose budget others have used up.
	readReserve = 1 << 12
	// maxContendedScan is how many rows an unordered read may pass beside other clients. Pages fit.
	// A longer scan is ordered, so that it stalls all replicas at once and not one after the other.
	maxContendedScan = 3 << 14
)

// extraWork returns the part of a cost that the number and size of the operations do not explain.
func extraWork(cost, operations, size int) int {
	return max(cost-plainCost*operations-size/plainBytes, 0)
}

// endsRequest reports whether a request's first operations have cost so much that the others are
// left out. Nodes do not resubmit their statements, which go to the cluster keyspace.
func (t *tracked) endsRequest(q *message.Request, operations, cost int) bool {
	return cost > maxCost || extraWork(cost, operations, len(q.Frame().Raw())) > maxExtraWork &&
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

// chargeQuery takes the cost of a listing from the round's budget, and reports it.
func (x *Executor) chargeQuery(client auth.PublicKey, cost int) {
	x.readsLeft -= cost
	x.Charge(client, extraWork(cost, 1, 0))
}

// reserveReads tops up a spent budget, once in a round for each client. Otherwise one client's
// scan would make all reads that waited with it at the barrier come again.
func (x *Executor) reserveReads(client auth.PublicKey) {
	if x.readsLeft >= readReserve || x.reserved[client] {
		return
	}
	if x.reserved == nil {
		x.reserved = map[auth.PublicKey]bool{}
	}
	x.readsLeft, x.reserved[client] = readReserve, true
}
