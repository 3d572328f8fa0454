package exec

import (
	"bytes"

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
