package exec

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/attribution"
)

// maxCounted bounds Traffic.ByPosition.
const maxCounted = 4096

// Traffic counts the operations that a replica has run, ordered or not. Expensive ones count
// as several. It is local to the replica, and no result depends on it.
type Traffic struct {
	Total      int64
	ByPosition map[uint64]int64 // of the first maxCounted positions that had any
}

func (t *Traffic) count(keyspace wire.Digest, operations uint64, cost int) {
	position, work := uint64(binary.BigEndian.Uint32(keyspace[:])), max(int64(operations), int64(cost/attribution.OperationCost))
	if t.ByPosition == nil {
		t.ByPosition = map[uint64]int64{}
	}
	if t.Total += work; len(t.ByPosition) < maxCounted || t.ByPosition[position] > 0 {
		t.ByPosition[position] += work
	}
}

// OnUse names the function that is told of each request and read that the machine has run. No result depends on it.
func (x *Executor) OnUse(used func(attribution.Use)) { x.onUse = used }

// ReportUse tells that function, if there is one.
func (x *Executor) ReportUse(u attribution.Use) {
	if x.onUse != nil {
		x.onUse(u)
	}
}

// TakeTraffic returns what was counted since the last call.
func (x *Executor) TakeTraffic() (t Traffic) {
	t, x.traffic = x.traffic, Traffic{}
	return t
}

// KeyspaceAfter implements group.Sizer. Rows that are not counted yet are left out.
func (t *tracked) KeyspaceAfter(previous wire.Digest) (hash wire.Digest, bytes int64, found bool) {
	_, from := t.scopeOf(previous, partMachine).bounds(nil, nil)
	if hash, found = t.nextKeyspace(from); found && !isInternal(hash) {
		bytes = t.readUsage(hash).bytes
	}
	return hash, bytes, found
}

// CountReads counts the operations that an unordered read has answered in the keyspace with a hash.
func (x *Executor) CountReads(keyspace wire.Digest, operations uint64, cost int) {
	x.readOps += operations
	x.traffic.count(keyspace, operations, cost)
}
