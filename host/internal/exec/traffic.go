package exec

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/wire"
)

const (
	// operationCost is the cost, in rows that a scan passes, that counts as one operation.
	operationCost = 256
	// maxCounted bounds Traffic.ByPosition.
	maxCounted = 4096
)

// Traffic counts the operations that a replica has run, ordered or not. Expensive ones count
// as several. It is local to the replica, and no result depends on it.
type Traffic struct {
	Total      int64
	ByPosition map[uint64]int64 // of the first maxCounted positions that had any
}

func (t *Traffic) count(rows *scoped, operations uint64, cost int) {
	position, work := uint64(binary.BigEndian.Uint32(rows.prefix[1:])), max(int64(operations), int64(cost/operationCost))
	if t.ByPosition == nil {
		t.ByPosition = map[uint64]int64{}
	}
	if t.Total += work; len(t.ByPosition) < maxCounted || t.ByPosition[position] > 0 {
		t.ByPosition[position] += work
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
