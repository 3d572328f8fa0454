package exec

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// delegationHolds reports whether a request may run at the present time, as far as that depends on
// its delegation. The signatures were verified before the request was ordered.
func (x *Executor) delegationHolds(q *message.Request, present int64) bool {
	d := q.Delegation()
	if d == nil {
		return true
	}
	state := x.Control()
	byOperator := state != nil && slices.Contains(state.Policy.Operators, q.Client)
	return byOperator && bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) && d.InForce(present)
}
